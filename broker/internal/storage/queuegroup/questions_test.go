package queuegroup

import (
	"fmt"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/queue"
)

// askedQueue describes the queue newQueue.
type askedQueue struct {
	record   topology.Queue
	settings queue.Settings
	missing  bool // the topology has the queue, but the group does not
}

// newLeaseTest returns a leader that holds a read lease, but from now on hears nothing from its mirrors.
// The function resume lets them answer again.
func newLeaseTest(t *testing.T, change func(*askedQueue)) (u *leaderUnderTest, b1 *peerUnderTest, resume func()) {
	q := askedQueue{
		record:   topology.Queue{ID: newQueue, Group: 1, Vhost: "/", Name: "new", Durable: true, Type: "classic"},
		settings: queue.Settings{Vhost: "/", Name: "new"},
	}
	change(&q)
	u = newConfiguredLeader(t, raftgroup.Config{ReadLease: raftgroup.ReadLease}, "b1")
	b1 = u.peers[0]
	ops, err := topology.AppendDeclareQueue(nil, &q.record)
	testsupport.Must(t, err)
	batch := topology.AppendSubmission(topology.AppendBatch(nil, 1), 0, 0, ops)
	testsupport.Must(t, u.broker.topology.Apply(1, batch, new(topology.Effects)))
	if !q.missing {
		b1.Submit(&gateway.Submission{Ops: queue.AppendCreate(raftgroup.TakeOps(), newQueue, q.settings)})
	}
	b1.consume(1) // The first consumer of a session needs a commit.
	u.run()
	b1.Client.Call(groupmsg.Count{Queue: linkQueue}, func(*groupmsg.Reply) {})
	u.run()
	order := u.makeStallable()
	order.stalled = true
	return u, b1, func() { order.stalled = false; u.Wake() }
}

func plainQueue(*askedQueue) {}

// count asks for the number of ready messages in newQueue.
func (p *peerUnderTest) count(r groupmsg.Reading) {
	p.Client.Call(groupmsg.Count{Queue: newQueue, Reading: r}, func(m *groupmsg.Reply) {
		var counts [1]groupmsg.QueueCounts
		if m.Err() != nil || m.Counts(counts[:]) != nil {
			p.got = append(p.got, "missing")
			return
		}
		p.got = append(p.got, fmt.Sprint(counts[0].Ready))
	})
}

func (p *peerUnderTest) poll() {
	p.Get(newQueue, p.holder, false, func(r gateway.GetReply) { p.got = append(p.got, fmt.Sprint("found:", r.Found)) })
}

// send submits n publishes to newQueue. The ops in the slice before precede them.
func (p *peerUnderTest) send(n int, before ...byte) {
	ops := append(raftgroup.TakeOps(), before...)
	for range n {
		ops = queueargs.AppendPublish(ops, []entry.QueueID{newQueue}, nil, nil, []byte{0, 0}, 0)
	}
	p.Submit(&gateway.Submission{Ops: ops})
}

func TestTheLeaseCoversCountsAndGetEmptyUntilItEnds(t *testing.T) {
	u, b1, resume := newLeaseTest(t, plainQueue)
	ask := func() {
		b1.count(groupmsg.Leased)
		b1.count(groupmsg.Forecast)
		b1.poll()
	}
	ask()
	b1.expect("0 0 found:false")
	u.clock = u.clock.Add(raftgroup.ReadLease)
	ask()
	b1.expect("")
	resume()
	b1.expect("0 0 found:false")
}

func TestTheLeaseCoversNoStrictCountAndNoDeletion(t *testing.T) {
	_, b1, resume := newLeaseTest(t, plainQueue)
	b1.count(groupmsg.Strict)
	b1.Client.Call(groupmsg.Delete{Queue: linkQueue, IfUnused: true}, func(*groupmsg.Reply) { b1.got = append(b1.got, "in use") })
	b1.expect("")
	resume()
	b1.expect("0 in use")
}

func TestTheLeaseCoversOnlyLastingClassicQueues(t *testing.T) {
	for name, change := range map[string]func(*askedQueue){
		"quorum":      func(q *askedQueue) { q.record.Type = "quorum" },
		"auto-delete": func(q *askedQueue) { q.record.AutoDelete = true },
		"x-expires":   func(q *askedQueue) { q.settings.UnusedFor = time.Hour },
		"relocated":   func(q *askedQueue) { q.record.Group = 2 },
		"missing":     func(q *askedQueue) { q.missing = true },
	} {
		t.Run(name, func(t *testing.T) {
			u, b1, resume := newLeaseTest(t, change)
			b1.count(groupmsg.Leased)
			b1.count(groupmsg.Forecast)
			b1.poll()
			b1.expect("")
			resume()
			u.run()
			if len(b1.got) != 3 {
				t.Errorf("the answers are %q, want three", b1.got)
			}
		})
	}
}

func TestAPublishIsFoundUnderTheLease(t *testing.T) {
	_, b1, resume := newLeaseTest(t, plainQueue)
	b1.send(1)
	b1.count(groupmsg.Leased)
	b1.poll()
	b1.expect("")
	resume()
	b1.expect("1 found:true")
}

func TestARedeclarationCountsPublishesBeforeTheirCommit(t *testing.T) {
	u, b1, resume := newLeaseTest(t, plainQueue)
	b1.count(groupmsg.Forecast)
	b1.send(2)
	b1.count(groupmsg.Forecast)
	b1.send(1)
	b1.count(groupmsg.Forecast)
	b1.expect("0 2 3")
	resume()
	u.run()
	b1.count(groupmsg.Forecast)
	b1.expect("3")
}

func TestARedeclarationWaitsIfItsCountIsUncertain(t *testing.T) {
	declare := func(p *peerUnderTest) {
		p.count(groupmsg.Forecast)
		p.expect("0")
	}
	for name, c := range map[string]struct {
		change func(*askedQueue)
		send   func(*peerUnderTest)
		want   string
	}{
		"the first redeclaration": {plainQueue, func(p *peerUnderTest) { p.send(2) }, "2"},
		"beyond the budget":       {plainQueue, func(p *peerUnderTest) { declare(p); p.send(2 * forecastBudget) }, "2048"},
		"a length limit": {
			func(q *askedQueue) {
				q.settings.LimitsLength, q.settings.MaxLength, q.settings.Overflow = true, 1, queue.RejectPublish
			},
			func(p *peerUnderTest) { declare(p); p.send(2) }, "1",
		},
		"a delay": {plainQueue, func(p *peerUnderTest) {
			declare(p)
			p.send(2, queue.AppendDelay(nil, queue.Delay{For: time.Hour})...)
		}, "1"},
		"a producer's duplicate": {plainQueue, func(p *peerUnderTest) {
			declare(p)
			for range 2 {
				p.send(1, queue.AppendProducerSequence(nil, "/", "guest", []byte("p"), 1)...)
			}
		}, "1"},
	} {
		t.Run(name, func(t *testing.T) {
			_, b1, resume := newLeaseTest(t, c.change)
			c.send(b1)
			b1.count(groupmsg.Forecast)
			b1.expect("")
			resume()
			b1.expect(c.want)
		})
	}
}

// A policy can remove x-expires after the leader has decided to delete the queue.
func TestARedeclarationWaitsForTheDeletionOfAnExpiredQueue(t *testing.T) {
	u, b1, resume := newLeaseTest(t, func(q *askedQueue) { q.settings.UnusedFor = time.Millisecond })
	proposals := u.consensus.(*stalledConsensus)
	commits := &heldConsensus{Consensus: proposals, held: true}
	u.setConsensus(commits)
	u.forecaster.renew()
	proposals.stalled = false
	b1.Submit(&gateway.Submission{Ops: queue.AppendConfigure(raftgroup.TakeOps(), newQueue, queue.Settings{Vhost: "/", Name: "new"})})
	u.run()
	proposals.stalled, u.clock = true, u.clock.Add(time.Millisecond)
	u.run()
	commits.held = false
	u.run()
	b1.count(groupmsg.Forecast)
	b1.expect("")
	resume()
	b1.expect("missing")
}

func TestARedeclarationWithoutALeaseWaitsForTheMirrorsButNotForACommit(t *testing.T) {
	for name, change := range map[string]func(*askedQueue){
		"quorum":    func(q *askedQueue) { q.record.Type = "quorum" },
		"x-expires": func(q *askedQueue) { q.settings.UnusedFor = time.Hour },
	} {
		t.Run(name, func(t *testing.T) {
			u, b1, resume := newLeaseTest(t, change)
			commits := &heldConsensus{Consensus: u.consensus, held: true}
			u.setConsensus(commits)
			u.forecaster.renew()
			b1.send(2)
			b1.count(groupmsg.Forecast)
			b1.expect("")
			resume()
			b1.expect("2")
			b1.count(groupmsg.Leased)
			b1.expect("")
			commits.held = false
			b1.expect("2")
		})
	}
}

func TestARedeclarationRenewsTheExpiryOfItsQueue(t *testing.T) {
	const expires = 10 * time.Millisecond
	u, b1, resume := newLeaseTest(t, func(q *askedQueue) { q.settings.UnusedFor = expires })
	resume()
	declareAfter := func(d time.Duration, want string) {
		u.clock = u.clock.Add(d)
		u.run()
		b1.count(groupmsg.Forecast)
		b1.expect(want)
	}
	for range 3 {
		declareAfter(expires-time.Millisecond, "0")
	}
	declareAfter(expires, "missing")
}

func TestARedeclarationRenewsTheLeaseNearItsEnd(t *testing.T) {
	const late = raftgroup.ReadLease * 7 / 8
	for name, c := range map[string]struct {
		after         time.Duration
		mirrorsAnswer bool
		want          string
	}{"early": {raftgroup.ReadLease / 2, true, ""}, "late": {late, true, "0"}, "partitioned": {late, false, ""}} {
		t.Run(name, func(t *testing.T) {
			u, b1, _ := newLeaseTest(t, plainQueue)
			mirrors, began := u.consensus.(*stalledConsensus), u.clock
			mirrors.stalled = !c.mirrorsAnswer
			u.clock = began.Add(c.after)
			b1.count(groupmsg.Forecast)
			b1.expect("0")
			mirrors.stalled = true
			u.clock = began.Add(raftgroup.ReadLease)
			b1.count(groupmsg.Forecast)
			b1.expect(c.want)
		})
	}
}

func TestADeclarationCountsNoMessageThatItsQueueDropsAtOnce(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*askedQueue)
		want   string
	}{
		"a length limit": {func(q *askedQueue) { q.settings.LimitsLength, q.settings.MaxLength = true, 1 }, "1"},
		"a TTL of 0":     {func(q *askedQueue) { q.settings.Expires = true }, "0"},
	} {
		t.Run(name, func(t *testing.T) {
			_, b1, resume := newLeaseTest(t, c.change)
			resume()
			for _, reading := range []groupmsg.Reading{groupmsg.Strict, groupmsg.Leased, groupmsg.Forecast} {
				b1.send(2)
				b1.count(reading)
				b1.expect(c.want)
			}
		})
	}
}

// The sender would take a success for an empty list of messages.
func TestALeaderRefusesToCarryForRelease070(t *testing.T) {
	u := newLeaderUnderTest(t, "b1")
	var answer error
	u.peers[0].Client.Call(groupmsg.OldMove{Queue: linkQueue}, func(r *groupmsg.Reply) { answer = r.Err() })
	u.run()
	if want := groupmsg.RemoteError(errOldMove.Error()); answer != want {
		t.Errorf("the request returned %v, want %v", answer, want)
	}
}
