package simulation

import (
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// commitCase is a transaction of a worker that takes its messages from the queue "source".
type commitCase struct {
	to      []string
	acks    bool
	inSTOMP bool
	trips   [2]float64 // at the leader of all groups, and elsewhere
}

var commitCases = map[string]commitCase{
	"only an ack":                  {acks: true, trips: [2]float64{1, 2}},
	"within one group":             {to: []string{"near"}, acks: true, trips: [2]float64{1, 2}},
	"within one group, limited":    {to: []string{"limited"}, acks: true, trips: [2]float64{1, 2}},
	"two groups without acks":      {to: []string{"near", "far"}, trips: [2]float64{1, 1}},
	"a weak quorum without acks":   {to: []string{"weak"}, trips: [2]float64{0, 1}},
	"across groups":                {to: []string{"far"}, acks: true, trips: [2]float64{2, 3}},
	"into three groups":            {to: []string{"near", "far", "weak"}, acks: true, trips: [2]float64{2, 3}},
	"into a weak quorum":           {to: []string{"weak"}, acks: true, trips: [2]float64{2, 3}},
	"into a weak quorum, in STOMP": {to: []string{"weak"}, acks: true, inSTOMP: true, trips: [2]float64{2, 3}},
}

// A commit that is too quick has not waited for a majority of its publishes.
func TestACommitTakesItsRoundTrips(t *testing.T) {
	p := plan{founders: 3, groups: 3, publishTimeout: 30 * time.Second, syncTime: time.Millisecond, distance: 60 * time.Millisecond}
	playScene(t, 1, p, func(r *run) {
		r.World.EndStalls()
		r.playPhases(r.prepare, r.declareForCommits, r.gatherLeaders, func() (failures error) {
			for name, c := range commitCases {
				for i, want := range c.trips {
					_, waking := r.timeCommit(r.hosts[i], c) // A group that was idle may take longer.
					took, err := r.timeCommit(r.hosts[i], c)
					err = errors.Join(waking, err)
					if got := float64(took) / float64(p.distance); err != nil || math.Abs(got-want) > ownDelays {
						failures = errors.Join(failures, fmt.Errorf("%s, at %s: %.2f round trips (error: %v), want %v", name, r.hosts[i].Name, got, err, want))
					}
				}
			}
			return failures
		})
	})
}

func (r *run) declareForCommits() error {
	full := stage.Object{"x-max-length": 0, "x-overflow": "reject-publish"}
	return errors.Join(
		r.declareIn(1, "source", stage.Object{"x-queue-type": "quorum", "x-delivery-limit": 1}),
		r.declareIn(1, "near", stage.Object{}),
		r.declareIn(1, "limited", stage.Object{"x-max-length": 100, "x-overflow": "reject-publish"}),
		r.declareIn(1, "full", full),
		r.declareIn(2, "far", stage.Object{}),
		r.declareIn(2, "far-full", full),
		r.declareIn(3, "weak", stage.Object{"x-ack-quorum": "leader"}),
	)
}

// gatherLeaders makes the first broker lead all groups.
func (r *run) gatherLeaders() error {
	first := r.hosts[0]
	return r.await("one leader of all groups", func() error {
		status, err := r.status(first)
		g := slices.IndexFunc(status.Groups, func(g apitypes.ClusterGroup) bool { return g.Leader != first.Name })
		if err != nil || g < 0 {
			return err
		}
		err = r.APIAt(first.Broker, http.MethodPost, "cluster/transfer", stage.Object{"group": g, "to": first.Name}, nil)
		return errors.Join(err, fmt.Errorf("group %d has another leader", g))
	})
}

// withWorker gives a transactional channel to a function, after it has stored one message in "source".
func (r *run) withWorker(at *host, use func(*amqp091.Channel) error) error {
	return r.withSocket(r.Context(), at, stage.AMQP, func(socket *stage.Socket) error {
		channel, err := openChannel(socket)
		if err != nil {
			return err
		}
		_, err = channel.QueuePurge("source", false)
		err = errors.Join(err, channel.Tx(), channel.Publish("", "source", false, false, amqp091.Publishing{Body: []byte("job")}), channel.TxCommit())
		if err != nil {
			return err
		}
		return use(channel)
	})
}

// beginWork takes the message of "source", and sends all of the transaction but its commit.
func (c commitCase) beginWork(channel *amqp091.Channel) (err error) {
	if c.acks {
		m, found, err := channel.Get("source", false)
		if !found {
			return errors.Join(err, errors.New("the source has no message"))
		}
		_ = m.Ack(false) // The commit reports a closed channel.
	}
	for _, to := range c.to {
		err = errors.Join(err, channel.Publish("", to, false, false, amqp091.Publishing{}))
	}
	return err
}

func (r *run) timeCommit(at *host, c commitCase) (took time.Duration, err error) {
	measure := func(commit func() error) error {
		r.wait(2 * r.plan.distance) // Earlier entries must not share the commit's round trips.
		began := time.Now()
		defer func() { took = time.Since(began) }()
		return commit()
	}
	err = r.withWorker(at, func(channel *amqp091.Channel) error {
		if !c.inSTOMP {
			return errors.Join(c.beginWork(channel), measure(channel.TxCommit))
		}
		return r.withSocket(r.Context(), at, stage.STOMP, func(socket *stage.Socket) error {
			worker := subscribeInSTOMP(socket, "source")
			headers, body, err := worker.await("MESSAGE")
			return errors.Join(err, measure(func() error {
				worker.commit(c.to[0], body, headers["ack"])
				_, _, err := worker.await("RECEIPT")
				return err
			}))
		})
	})
	return took, err
}

// The source's delivery limit is 1, so a refusal that counted against it would drop the message too.
func TestARefusedCommitGivesItsDeliveriesBack(t *testing.T) {
	playLate(t, 3, func(r *run) error {
		if err := r.declareForCommits(); err != nil {
			return err
		}
		return r.withWorker(r.hosts[0], func(channel *amqp091.Channel) error {
			for _, to := range []string{"far-full", "full", "far-full"} {
				if err := r.commitInVain(to); err != nil {
					return err
				}
				err := r.await("the message to be back after a refusal by "+to, func() error {
					q, err := channel.QueueDeclarePassive("source", true, false, false, false, nil)
					if err == nil && q.Messages != 1 {
						return fmt.Errorf("the source has %d ready messages, want 1", q.Messages)
					}
					return err
				})
				if err != nil {
					return err
				}
			}
			return nil
		})
	})
}

// The groups shrink one at a time. Until its turn, a group's leader is less than its majority, and doesn't know
// before the commit whether a queue will refuse a publish.
func TestACommitIsRefusedWhileTheGroupsShrinkToOneReplica(t *testing.T) {
	playLate(t, 3, func(r *run) error {
		if err := r.declareForCommits(); err != nil {
			return err
		}
		return r.withWorker(r.hosts[0], func(*amqp091.Channel) error {
			if err := r.APIAt(r.hosts[1].Broker, http.MethodPost, "cluster/settings", stage.Object{"copies": 1}, nil); err != nil {
				return err
			}
			if err := r.commitInVain("far-full"); err != nil {
				return err
			}
			return r.awaitSourceMessage()
		})
	})
}

func (r *run) commitInVain(to string) error {
	return r.withSocket(r.Context(), r.hosts[1], stage.AMQP, func(socket *stage.Socket) error {
		channel, err := openChannel(socket)
		if err != nil {
			return err
		}
		if err := errors.Join(channel.Tx(), commitCase{to: []string{to}, acks: true}.beginWork(channel)); err != nil {
			return err
		}
		var refusal *amqp091.Error
		if err := channel.TxCommit(); !errors.As(err, &refusal) || refusal.Code != amqp091.PreconditionFailed {
			return fmt.Errorf("the commit into %s returns %v, want 406", to, err)
		}
		return nil
	})
}

// The target changes at its leader, while the commit of a distant worker is on its way there.
func TestATargetThatChangesDuringACommitLosesNoMessage(t *testing.T) {
	limit := stage.Object{"pattern": "^near$", "definition": stage.Object{"max-length": 0, "overflow": "reject-publish"}}
	for name, c := range map[string]struct {
		method, path string
		body         any
	}{
		"deleted": {http.MethodDelete, "queues/%2F/near", nil},
		"limited": {http.MethodPut, "policies/%2F/limit", limit},
	} {
		t.Run(name, func(t *testing.T) {
			p := plan{founders: 3, groups: 3, publishTimeout: 30 * time.Second, syncTime: time.Millisecond, distance: 60 * time.Millisecond}
			playScene(t, 1, p, func(r *run) {
				r.World.EndStalls()
				change := func() error { return r.APIAt(r.hosts[0].Broker, c.method, c.path, c.body, nil) }
				commit := func() error { return r.commitDuring(change) }
				r.playPhases(r.prepare, r.declareForCommits, r.gatherLeaders, commit, r.awaitSourceMessage)
			})
		})
	}
}

// commitDuring begins a change, and commits a mandatory result for "near" a little later. The commit must fail.
func (r *run) commitDuring(change func() error) error {
	return r.withWorker(r.hosts[1], func(channel *amqp091.Channel) error {
		err := errors.Join(commitCase{acks: true}.beginWork(channel), channel.Publish("", "near", true, false, amqp091.Publishing{}))
		r.wait(2 * r.plan.distance)
		changed := make(chan error, 1)
		go func() { changed <- change() }()
		r.wait(r.plan.distance) // After one round trip, the leader proposes the change to the target's group.
		if channel.TxCommit() == nil {
			err = errors.Join(err, errors.New("the commit has overtaken the change, want a refusal"))
		}
		return errors.Join(err, <-changed)
	})
}

// awaitSourceMessage waits until "source" delivers a message.
func (r *run) awaitSourceMessage() error {
	return r.withSocket(r.Context(), r.hosts[0], stage.AMQP, func(socket *stage.Socket) error {
		channel, err := openChannel(socket)
		if err != nil {
			return err
		}
		return r.await("the message to be back", func() error {
			_, found, err := channel.Get("source", true)
			if err == nil && !found {
				return errors.New("BROKEN PROMISE: the message is in neither queue")
			}
			return err
		})
	})
}

// The result is routed to queues in three groups, or to one of them. It needs only one queue that stays.
func TestAnAckCountsOnlyIfItsResultKeepsAQueue(t *testing.T) {
	all := []string{"near", "far", "weak"}
	for name, c := range map[string]struct{ bound, deleted []string }{
		"the same group":  {all[:1], all[:1]},
		"another group":   {all[1:2], all[1:2]},
		"all groups":      {all, all},
		"one queue stays": {all, all[:2]},
	} {
		t.Run(name, func(t *testing.T) {
			playLate(t, 3, func(r *run) error {
				if err := r.declareForCommits(); err != nil {
					return err
				}
				err := r.commitAfterDeleting(c.bound, c.deleted)
				if len(c.deleted) < len(c.bound) {
					return err
				}
				var refusal *amqp091.Error
				if !errors.As(err, &refusal) || refusal.Code != amqp091.PreconditionFailed {
					return fmt.Errorf("the commit returns %v, want 406", err)
				}
				return r.awaitSourceMessage()
			})
		})
	}
}

// commitAfterDeleting publishes a result to the bound queues, deletes some of them, and commits.
func (r *run) commitAfterDeleting(bound, deleted []string) error {
	return r.withWorker(r.hosts[0], func(channel *amqp091.Channel) (err error) {
		for _, q := range bound {
			err = errors.Join(err, channel.QueueBind(q, "result", "amq.direct", false, nil))
		}
		err = errors.Join(err, commitCase{acks: true}.beginWork(channel))
		err = errors.Join(err, channel.Publish("amq.direct", "result", false, false, amqp091.Publishing{}))
		r.wait(time.Second) // The route is proved meanwhile.
		for _, q := range deleted {
			_, failure := channel.QueueDelete(q, false, false, false)
			err = errors.Join(err, failure)
		}
		return errors.Join(err, channel.TxCommit())
	})
}
