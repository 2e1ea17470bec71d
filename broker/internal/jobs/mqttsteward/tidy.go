package mqttsteward

import (
	"cmp"
	"context"
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/protocol/mqttsessions"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// step is one step of tidy. A session that is due takes one of three ways:
//
//	its holder is lost   disconnect
//	its will is due      take, publishWill, release
//	it has expired       take, publishWill, forgetWill, deleteQueues, deleteSession
//
// A crash or an error after take leaves the session with a holder that no longer runs. This broker's steward then
// disconnects the session, or the leader's does if this broker stays away. The session keeps the time at which its
// client left, so it is due again at once, and all steps begin anew.
//
//	a crash after   leaves                                so that
//	take            the will and the queues               the next attempt does all. Only the shared queues of an
//	                                                      expired session are forgotten, and wait for their x-expires
//	publishWill     a will that is published already      the will comes twice, unless it has QoS 2
//	forgetWill      the queues, or some of them           the next attempt deletes the rest
//	deleteQueues    an empty session                      the next attempt deletes it
//
// A client that connects meanwhile wins: it replaces the holder, so the remaining changes of the session have no
// effect. A will that is on its way can still arrive, and deleteQueues still deletes the expired session's queues.
type step uint8

const (
	disconnect    step = iota // mark the session as waiting for its client; a later task does all that is due then
	take                      // become the holder, so that a CONNECT waits and no second steward begins
	publishWill               // wait until the will is stored
	release                   // delete the will, and let the session wait for its client again
	forgetWill                // delete the will, so that it isn't repeated for as long as a queue can't be deleted
	deleteQueues              // delete the session's own queues, and the shared ones that no other session has
	deleteSession             // delete the session itself; this is last, because only the session leads to its queues
)

// shortExpiry is the longest expiry, in seconds, that deletes a session's queues during a migration.
const shortExpiry = 10

// errOvertaken ends the steps if a client or another steward has replaced the holder before take.
var errOvertaken = errors.New("the session has another holder")

// plan holds all that tidy decides before its first step.
type plan struct {
	old     *mqttstate.Session // as the steward has found it
	left    int64              // when its client left, in Unix milliseconds
	expired bool
	// keepsQueues is set during a migration, because the client may have continued its session at the old broker.
	// The session's own queues then wait for their x-expires.
	keepsQueues bool
	// queues are the own queues that end with the session. They are looked up before take. Later, the client may
	// have come back, and the same names may stand for new queues.
	queues []*topology.Queue
}

func planFor(t *topology.State, vhost string, old *mqttstate.Session, now int64) plan {
	p := plan{
		old:         old,
		left:        cmp.Or(old.Left, now),
		expired:     mqttsessions.EndOf(old, now) <= now,
		keepsQueues: t.Migration().HasCopiedDefinitions() && old.Expiry > shortExpiry,
	}
	if names, ok := t.MQTT().SessionQueues(vhost, old.Client); ok && !p.keepsQueues {
		p.queues = t.MQTT().QueuesNamed(vhost, names)
	}
	return p
}

// steps returns the steps in their order. publishWill does nothing for a session without a will.
// REQUIRES: the session is due. So if it still names a broker, its holder there is lost.
func (p *plan) steps() []step {
	switch {
	case p.old.Broker != "":
		return []step{disconnect}
	case !p.expired:
		return []step{take, publishWill, release}
	case len(p.old.Will) > 0 && len(p.queues) > 0:
		return []step{take, publishWill, forgetWill, deleteQueues, deleteSession}
	}
	return []step{take, publishWill, deleteQueues, deleteSession} // This saves most sessions a commit.
}

// task carries a plan out.
type task struct {
	*Config
	plan
	vhost  string
	holder uint64             // the id under which the task holds the session
	held   *mqttstate.Session // the session after take
}

// tidy does all that is due for a session. After an error, the session may still have the given holder.
func tidy(ctx context.Context, config *Config, vhost string, old *mqttstate.Session, holder uint64) error {
	t := task{Config: config, vhost: vhost, holder: holder}
	now := config.Clock.Now().UnixMilli()
	t.Store.View(func(state *topology.State) { t.plan = planFor(state, vhost, old, now) })
	return failureOf(t.run(ctx))
}

// run takes the steps until one fails.
func (t *task) run(ctx context.Context) error {
	for _, next := range t.steps() {
		if err := t.do(ctx, next); err != nil {
			return err
		}
	}
	return nil
}

// failureOf returns nil for errOvertaken, which leaves nothing to do.
func failureOf(err error) error {
	if err == errOvertaken {
		return nil
	}
	return err
}

func (t *task) do(ctx context.Context, s step) error {
	switch s {
	case disconnect:
		return t.change(ctx, t.old.Holder.ID, mqttstate.HolderPart)
	case take:
		return t.take(ctx)
	case publishWill:
		return t.PublishWill(ctx, t.vhost, t.held)
	case release:
		return t.change(ctx, t.holder, mqttstate.HolderPart|mqttstate.WillPart)
	case forgetWill:
		_ = t.change(ctx, t.holder, mqttstate.WillPart) // If the next steps succeed, they end the will too.
	case deleteQueues:
		return t.Sessions.DeleteQueues(ctx, t.vhost, t.queues, t.old.SharedQueues())
	case deleteSession:
		return t.change(ctx, t.holder, 0) // A change without parts deletes the session.
	}
	return nil
}

// change resets the given parts: HolderPart lets the session wait for its client, and WillPart deletes the will.
// It has no effect unless the session's holder has the id ifHolder.
func (t *task) change(ctx context.Context, ifHolder uint64, parts mqttstate.Parts) error {
	c := mqttstate.Change{IfHolder: ifHolder, Parts: parts}
	c.Client = t.old.Client
	c.Holder = mqttstate.Holder{ID: base.RandomID(), Expiry: t.old.Expiry, Left: t.left}
	return t.Sessions.Change(ctx, t.vhost, &c)
}

func (t *task) take(ctx context.Context) (err error) {
	c := mqttstate.Change{IfHolder: t.old.Holder.ID, Parts: mqttstate.HolderPart}
	c.Client = t.old.Client
	c.Holder = mqttstate.Holder{ID: t.holder, Broker: t.Broker, Tidying: true, Expiry: t.old.Expiry, Left: t.left}
	if t.expired {
		c.Parts |= mqttstate.SubscriptionsPart // Without its subscriptions, the session no longer keeps a shared queue.
	}
	// With the expiry 0, the session has ended for a CONNECT too, whatever that broker's clock says. The client would
	// otherwise adopt queues that deleteQueues is about to delete. If the queues stay, the expiry must stay too,
	// so that a second attempt keeps them as well.
	if t.expired && !t.keepsQueues {
		c.Expiry = 0
	}
	t.held, err = t.Sessions.Take(ctx, mqttstate.Limits{}, t.vhost, &c)
	if err == nil && t.held == nil {
		return errOvertaken
	}
	return err
}
