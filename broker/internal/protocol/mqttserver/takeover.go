package mqttserver

import (
	"cmp"
	"context"
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/protocol/mqttsessions"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// takeoverStep is one step of a CONNECT that replaces a session's holder. Most CONNECTs need only the first step.
//
// A session with the expiry 0 ends with its connection. If the old session's queues must be deleted first,
// replaceHolder stores that expiry provisionally, whatever the client asked for: see takeover.withholdsExpiry.
type takeoverStep uint8

const (
	replaceHolder   takeoverStep = iota // fails if the holder has changed since the plan; closes the old connection
	publishOldWill                      // before CONNACK, so that it precedes the client's new messages
	storeNewWill                        // not earlier, because a session holds only one will
	deleteOldQueues                     // the own queues, and the shared ones that no other session has
	grantExpiry                         // stores the expiry that the client asked for, in place of a provisional 0
)

// A takeover can stop after any step. After an error the connection ends, and leaveSession gives the session up. After
// a crash, the steward gives it up. Then the steward, or the next CONNECT, finishes the work. The outcome depends on
// the last step that was completed:
//
//   - After replaceHolder, an old will that was due is still published. An ended session's own queues are deleted,
//     because the session has the expiry 0. Its shared queues wait for their x-expires.
//   - After publishOldWill, the old will is still stored. It is published twice, unless it has QoS 2.
//   - After storeNewWill, the new will is published, although the client got no CONNACK.
//   - After deleteOldQueues, the session is empty and has the expiry 0, so it ends.
//
// If a further CONNECT replaces the holder between two steps, the remaining ones change nothing that it uses.

// errOvertaken says that the holder has changed since the takeover was planned.
var errOvertaken = errors.New("the session has another holder")

// takeover is one attempt to replace a session's holder. MQTT calls that a session takeover.
type takeover struct {
	conn *connection
	old  predecessor       // the session that the CONNECT has found, and its queues; old.ID is 0 if there is none
	mine mqttstate.Session // the holder and the will that the CONNECT asks for

	endsOld   bool // the client asks for a clean start, or the old session has expired
	willIsDue bool // the old will is due; otherwise the client is back in time, and the new will just replaces it
	// withholdsExpiry guards against a further CONNECT that arrives before this takeover has deleted the old queues.
	// If that CONNECT resumed the session, it would adopt those queues, and this takeover's deletion would then
	// destroy its messages. So the session has the expiry 0, and ends with its connection, until the old queues are
	// gone. The further CONNECT then finds the session expired, and declares new queues.
	withholdsExpiry bool

	held *mqttstate.Session // the session after replaceHolder
}

// planTakeover decides which steps are needed to replace the predecessor, the session that the CONNECT has found. It
// gives the connection its holder's id, and the names of its queues.
func (c *connection) planTakeover(old predecessor, mine mqttstate.Session, cleanStart bool) *takeover {
	if c.holder == 0 {
		c.holder = c.server.Sessions.NewHolder()
	}
	mine.Holder = mqttstate.Holder{ID: c.holder, Broker: c.server.Broker, Expiry: c.expiry}

	now := c.server.Clock.Now().UnixMilli()
	hasExpired := old.ID != 0 && mqttsessions.EndOf(&old.Session, now) <= now
	delayIsOver := mqttsessions.WillTimeOf(&old.Session, now) <= now
	mayHaveQueues := len(old.own) > 0 || old.Expiry > 0 // A persistent session can declare one until it is replaced.

	t := &takeover{conn: c, old: old, mine: mine}
	t.endsOld = cleanStart || hasExpired
	t.willIsDue = len(old.Will) > 0 && (t.endsOld || delayIsOver)
	t.withholdsExpiry = t.endsOld && mayHaveQueues && mine.Expiry > 0
	// A resumed session keeps the names of its queues. A new session gets old.newNames, which normally equal old.names.
	// They differ only if release 0.4.0 has named the old queues in another way: see errBorrowedQueues in claim.go.
	c.queues = old.names
	if t.endsOld {
		c.queues = old.newNames
	}
	return t
}

func (t *takeover) continuesSession() bool { return t.old.ID != 0 && !t.endsOld }

// steps returns the steps in their order.
func (t *takeover) steps() []takeoverStep {
	steps := []takeoverStep{replaceHolder}
	if t.willIsDue {
		steps = append(steps, publishOldWill, storeNewWill)
	}
	if t.endsOld {
		steps = append(steps, deleteOldQueues)
	}
	if t.withholdsExpiry {
		steps = append(steps, grantExpiry)
	}
	return steps
}

// run takes the steps until one fails. It returns errOvertaken if the caller must plan anew.
func (t *takeover) run(ctx context.Context) error {
	for _, next := range t.steps() {
		err := t.do(ctx, next)
		if err == nil {
			continue
		}
		if t.endsOld && err != errOvertaken {
			// leaveSession saves this expiry. The steward then ends the session, and deletes the remaining old queues.
			t.conn.expiry = 0
		}
		return err
	}
	return nil
}

func (t *takeover) do(ctx context.Context, s takeoverStep) error {
	switch s {
	case replaceHolder:
		return t.replaceHolder(ctx)
	case publishOldWill:
		return t.conn.server.PublishWill(ctx, t.conn.vhost, t.held)
	case storeNewWill:
		return t.storeNewWill(ctx)
	case deleteOldQueues:
		return t.deleteOldQueues(ctx)
	case grantExpiry:
		return t.saveMine(ctx, mqttstate.HolderPart)
	}
	return nil
}

func (t *takeover) replaceHolder(ctx context.Context) (err error) {
	change := mqttstate.Change{IfHolder: t.old.Holder.ID, Parts: mqttstate.HolderPart, Session: t.mine}
	if t.mine.Login != (mqttstate.Login{}) {
		change.Parts |= mqttstate.LoginPart
	}
	if !t.willIsDue { // A will that is due stays in the session until it is published.
		change.Parts |= mqttstate.WillPart
	}
	if t.endsOld {
		change.Parts |= mqttstate.SubscriptionsPart | mqttstate.FlightsPart // This empties them.
	}
	if t.withholdsExpiry {
		change.Expiry = 0
	}
	t.held, err = t.conn.server.Sessions.Take(ctx, t.limits(), t.conn.vhost, &change)
	if err == nil && t.held == nil { // Another holder has the session.
		return errOvertaken
	}
	return err
}

// saveMine sets a part of the session as the CONNECT asks, unless the session has another holder by then.
func (t *takeover) saveMine(ctx context.Context, part mqttstate.Parts) error {
	change := mqttstate.Change{IfHolder: t.mine.Holder.ID, Parts: part, Session: t.mine}
	return t.conn.server.Sessions.ChangeWithin(ctx, t.limits(), t.conn.vhost, &change)
}

// storeNewWill replaces the old will, which is published by now. If a limit refuses the new will, storeNewWill still
// deletes the old one, which the steward would otherwise publish again.
func (t *takeover) storeNewWill(ctx context.Context) error {
	err := t.saveMine(ctx, mqttstate.WillPart)
	if mqttsessions.IsRefusal(err) {
		c := t.conn
		// A change from changeOf carries no will, so it deletes the stored one.
		return cmp.Or(c.server.Sessions.Change(ctx, c.vhost, c.changeOf(mqttstate.WillPart)), err)
	}
	return err
}

// limits returns the limits for the takeover's changes. A client that reconnects stores its will again, so its
// session grows. The limit on the size of all sessions must not lock that client out, so it is a quarter higher for
// an existing persistent session.
func (t *takeover) limits() mqttstate.Limits {
	limits := t.conn.server.Store.MQTTLimits()
	if t.old.IsPersistent() {
		limits.Sessions = mqttstate.WithReserve(limits.Sessions)
	}
	return limits
}

// deleteOldQueues deletes the ended session's own queues, and the shared ones that no other session has. It looks the
// own queues up again, because the former connection may have declared one since the plan. The same view of the
// topology must also show that this connection still holds the session. The queues could otherwise be a successor's.
func (t *takeover) deleteOldQueues(ctx context.Context) error {
	c := t.conn
	var own []*topology.Queue
	c.server.Store.View(func(state *topology.State) {
		if now := state.MQTT().Of(c.vhost).Session(c.client); now != nil && now.Holder.ID == c.holder {
			own = state.MQTT().QueuesNamed(c.vhost, t.old.names)
		}
	})
	return c.server.Sessions.DeleteQueues(ctx, c.vhost, own, t.old.SharedQueues())
}
