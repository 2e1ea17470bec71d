package relocation

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/queue"
)

// The queue of these tests needs three submissions, of which the last is not full.
const (
	largeBody     = submitBytes/3 + 1
	largeMessages = 7
)

// largeBodies gives each message a body of largeBody bytes.
type largeBodies struct{ Bodies }

func (largeBodies) Content(entry.GroupID, entry.Ref) (entry.Content, error) {
	return entry.Content{Properties: []byte{0, 0}, Body: make([]byte, largeBody)}, nil
}

// slowLeader leads the new group, and commits a submission only when the test says so.
type slowLeader struct {
	client   *gateway.Client
	messages []uint64 // the number of messages in each submission
}

func (*slowLeader) HasRoom(string, int) bool { return true }

func (l *slowLeader) SendTo(_ string, _ byte, m *gateway.Message) bool {
	if m.Kind == gateway.MsgSubmit {
		l.messages = append(l.messages, uint64(len(m.SubmittedOps())/largeBody))
	}
	return true
}

func (l *slowLeader) send(m *gateway.Message) {
	m.Term = 1
	l.client.Receive("b2", m)
}

func (l *slowLeader) commit(submission int) {
	l.send(gateway.NewResults(gateway.Result{Seq: uint64(submission + 1), Index: 9}))
}

// carryLargeMessages fills the former group's queue, and lets a carrier submit all its messages.
func carryLargeMessages(t *testing.T, delay time.Duration) (*carrier, *slowLeader) {
	c := newIdleCarrier(t)
	c.bodies = largeBodies{}
	leader := &slowLeader{client: c.to}
	c.to.Remote = leader
	c.to.SetLeader("b2", 1)
	leader.send(gateway.NewHelloReply(1))

	ops := raftgroup.TakeOps()
	for range largeMessages {
		ops = queue.AppendDelay(ops, queue.Delay{For: delay})
		ops = queueargs.AppendPublish(ops, []entry.QueueID{c.queue.ID}, nil, nil, []byte{0, 0}, 0)
	}
	_, err := c.from.SubmitAndWait(t.Context(), queue.AppendDepart(ops, c.queue.ID, 0))
	testsupport.Must(t, err)
	if delay > 0 {
		c.delayed = delayedPass{next: queue.FirstDelayed}
		for c.delayed.isUnderWay() {
			testsupport.Must(t, c.carryDelayed(t.Context()))
		}
	} else {
		c.attach(t.Context())
		synctest.Wait()
		deliveries, _, _ := c.take()
		testsupport.Must(t, c.carry(t.Context(), deliveries))
	}
	if len(leader.messages) != 3 {
		t.Fatalf("the submissions have %v messages, want three submissions", leader.messages)
	}
	return c, leader
}

// leftBehind returns how many messages the former group has, after all that the carrier has asked of it.
func leftBehind(t *testing.T, c *carrier) uint64 {
	<-time.After(time.Second) // Settlements may linger.
	counts, err := c.from.Here.Count(t.Context(), c.queue.ID)
	testsupport.Must(t, err)
	return counts.Messages()
}

func TestTheFormerGroupForgetsOnlyTheMessagesOfCommittedSubmissions(t *testing.T) {
	for name, delay := range map[string]time.Duration{"ready": 0, "delayed": time.Hour} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, leader := carryLargeMessages(t, delay)
				want := uint64(largeMessages)
				for i, n := range leader.messages {
					if left := leftBehind(t, c); left < want {
						t.Fatalf("BROKEN PROMISE: the former group keeps %d messages, and the new one lacks %d", left, want)
					}
					leader.commit(i)
					want -= n
				}
				if left := leftBehind(t, c); left != 0 || want != 0 || !c.isIdle() {
					t.Errorf("%d messages are left, %d are not carried, and idle is %v; want 0, 0 and true", left, want, c.isIdle())
				}
			})
		})
	}
}

// The removal of delayed messages covers all lower ids, and so those of the failed submission.
func TestNoDelayedMessageIsForgottenAfterAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, leader := carryLargeMessages(t, time.Hour)
		c.change(func() { c.mu.failed = true })
		leader.commit(0)
		if left := leftBehind(t, c); left != largeMessages {
			t.Errorf("after a failure, the former group keeps %d delayed messages, want all %d", left, largeMessages)
		}
	})
}
