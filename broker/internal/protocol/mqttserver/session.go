package mqttserver

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// A flight is a message of QoS 1 or 2 whose acknowledgements are not complete: see flights.go.

const (
	// A client may send DISCONNECT, and reconnect before the broker has read that packet. Replacing the former connection
	// at once would publish its will by mistake. So CONNECT waits up to leaveTime for that connection to end by itself.
	leaveTime = 250 * time.Millisecond
	// The steward (package mqttsteward) may be publishing the session's will when the client reconnects. The will
	// must precede the client's new messages, so CONNECT waits up to tidyTime for the steward.
	tidyTime = 5 * time.Second
	// pollTime is the shortest pause between two attempts to consume a queue that the former connection still has.
	pollTime = 5 * time.Millisecond
)

// takeSession makes the connection the holder of its session: the only connection that may change it. The result is
// CONNACK's flag Session Present.
func (c *connection) takeSession(ctx context.Context, p *mqtt.Connect) (present bool, err error) {
	mine, err := c.newSession(p)
	if err != nil {
		return false, err
	}
	session, present, err := c.claim(ctx, mine, p.CleanStart)
	if err != nil {
		return false, err
	}
	// From now on, the server closes the connection if it loses the session, or if the form changes. The server has
	// missed any such event before this call, so check for both.
	c.server.addHolder(c)
	if err := c.checkForm(); err != nil {
		return false, err
	}
	if !c.holdsSession() {
		return false, errTakenOver
	}
	return c.resume(ctx, session, present)
}

// newSession returns the session that a CONNECT asks for. It checks the will, and that a new session fits the limits.
func (c *connection) newSession(p *mqtt.Connect) (s mqttstate.Session, err error) {
	s = mqttstate.Session{Client: c.client, Login: c.login()}
	if p.Will != nil {
		if s.Will, err = c.encodeWill(p.Will); err != nil {
			return s, err
		}
		// During an alarm, the broker accepts wills only within a budget of bytes.
		if !c.AcceptDespiteAlarm(messaging.Wills, len(s.Will)) {
			return s, errTooManyWills
		}
		s.WillDelay = p.Will.Properties.Number(mqtt.WillDelay, 0)
	}
	if c.server.Sessions.Session(c.vhost, c.client) != nil {
		return s, nil
	}
	return s, c.server.quota().checkRoom(c.expiry > 0, s.Size())
}

// resume restores the session that the connection has just taken. The argument "present" says whether a former session
// goes on. The result is the flag Session Present for CONNACK, which also depends on the session's queues.
//
// resume only marks its corrections of the session in c.batch. The reader's next commit saves them.
func (c *connection) resume(ctx context.Context, session *mqttstate.Session, present bool) (bool, error) {
	var queues []*topology.Queue
	c.server.Store.View(func(t *topology.State) { queues = t.MQTT().QueuesNamed(c.vhost, c.queues) })
	list := parseSubscriptions(c, session.Subscriptions)
	// A CONNECT may resume a persistent session, and set its expiry to 0. That session still uses its queues until
	// the connection ends.
	c.persistent = c.expiry > 0 || present || len(queues) > 0
	if !present && len(queues) > 0 { // Queues without a session come from RabbitMQ or from a backup.
		list, present = c.subscriptionsOf(queues), true
		c.batch.parts |= mqttstate.SubscriptionsPart
	}
	if hasAll := c.restoreSubscriptions(list, queues); !hasAll {
		present = false // The client must subscribe again.
		c.batch.parts |= mqttstate.SubscriptionsPart | mqttstate.FlightsPart
	}
	if err := c.checkSubscriptions(); err != nil {
		return false, err
	}
	if present {
		c.parseFlights(session.Flights)
	}
	if err := c.resumeConsumers(ctx, queues); err != nil {
		return false, err
	}
	return present, nil
}

// restoreSubscriptions adds subscriptions to the connection, except the unshared ones whose queue was deleted.
func (c *connection) restoreSubscriptions(list []*subscription, queues []*topology.Queue) (hasAll bool) {
	hasAll = true
	for _, s := range list {
		name := s.queue()
		isItsQueue := func(q *topology.Queue) bool { return q.Name == name }
		if !s.isShared && !slices.ContainsFunc(queues, isItsQueue) {
			hasAll = false
			continue
		}
		c.list(s)
		c.sender.add(s)
	}
	return hasAll
}

// resumeConsumers consumes the session's own queues, and then binds the shared subscriptions. It never declares one of
// the session's own queues, because a new queue would lack the bindings.
func (c *connection) resumeConsumers(ctx context.Context, queues []*topology.Queue) error {
	for _, q := range queues {
		ch, err := c.openConsumer(q.Name)
		if err != nil {
			return err
		}
		if err := ch.consume(ctx, q.Name); err != nil {
			return err
		}
	}
	for _, s := range c.subscriptions {
		if !s.isShared {
			continue
		}
		if err := s.bind(ctx); err != nil {
			return err
		}
	}
	c.divideSharedIDs() // Each shared queue gets its range of packet ids.
	return nil
}

// subscriptionsOf converts the bindings of a session's queues to subscriptions.
func (c *connection) subscriptionsOf(queues []*topology.Queue) (list []*subscription) {
	c.server.Store.View(func(t *topology.State) {
		for _, q := range queues {
			for _, b := range t.BindingsToQueue(c.vhost, q.Name) {
				given := mqtt.Subscription{Filter: c.filterOf(b.RoutingKey), Options: mqtt.Options(min(c.qosOfQueue(q.Name), 1))}
				if s := newSubscription(c, given); s != nil && b.Source == c.server.Exchange && !s.isShared {
					list = append(list, s)
				}
			}
		}
	})
	return list
}

// holdsSession reports whether the connection is still its session's holder. Safe from any goroutine.
func (c *connection) holdsSession() bool {
	return c.server.Sessions.Holds(c.vhost, c.client, c.holder)
}

// changeOf returns a change that saves the given parts of the session, if the connection still holds it then. A change
// without parts deletes the session. The change never carries a will, so saving WillPart deletes the stored will. A
// clean session saves only its shared subscriptions.
func (c *connection) changeOf(parts mqttstate.Parts) *mqttstate.Change {
	change := &mqttstate.Change{IfHolder: c.holder, Parts: parts, Session: mqttstate.Session{Client: c.client}}
	if parts&mqttstate.SubscriptionsPart != 0 {
		for _, filter := range slices.Sorted(maps.Keys(c.subscriptions)) {
			if s := c.subscriptions[filter]; c.persistent || s.isShared {
				change.Subscriptions = appendSubscription(change.Subscriptions, s)
			}
		}
	}
	if parts&mqttstate.FlightsPart != 0 {
		change.Flights = c.appendFlights(nil)
	}
	return change
}

// leaveSession gives the session up after the connection has ended, unless it has another holder.
func (c *connection) leaveSession(ctx context.Context) {
	if c.holder == 0 { // The connection has never tried to take the session.
		return
	}
	s := c.server.Sessions.Session(c.vhost, c.client)
	if s == nil || s.ID != c.holder { // s.ID names the holder. The connection has lost the session, or never got it.
		c.server.forgetHolder(c.holder, c.claimError())
		return
	}
	err := c.server.Sessions.Change(ctx, c.vhost, c.lastChange(s))
	c.server.forgetHolder(c.holder, err)
}

// lastChange returns the change that deletes the stored session, or marks it as disconnected. The steward then
// publishes the will of a disconnected session, and ends the session when it expires.
func (c *connection) lastChange(stored *mqttstate.Session) *mqttstate.Change {
	change := c.changeOf(0)
	mayBePersistent := c.persistent || !c.accepted.Load() // After a failed CONNECT, c.persistent may be unset.
	needsSteward := len(stored.Will) > 0 || len(stored.Subscriptions) > 0
	if !mayBePersistent && !needsSteward {
		return change // A change without parts deletes the session.
	}
	change.Parts = mqttstate.HolderPart | mqttstate.DeparturePart
	// The random holder id belongs to no connection, so the topology refuses a late change of this connection.
	change.Holder = mqttstate.Holder{ID: base.RandomID(), Expiry: c.expiry, Left: c.server.Clock.Now().UnixMilli()}
	change.Departure = c.departure()
	// PUBCOMP ends a flight without a save. So save the flights now, or the next connection would resume finished ones.
	//
	// Don't save them if an error has ended the connection. They may then hold the packet id of a PUBLISH whose
	// changes were never committed, and the client's next attempt would wrongly count as a repeat.
	hasEndedWell := c.accepted.Load() && c.fatal.Load() == nil
	if c.persistent && hasEndedWell && len(stored.Flights) > 0 {
		change.Parts |= mqttstate.FlightsPart
		change.Flights = c.appendFlights(nil)
	}
	return change
}

// departure returns the reason for the connection's end, for operators.
func (c *connection) departure() string {
	if fatal := c.fatal.Load(); fatal != nil {
		return fmt.Sprintf("the broker closed the connection: %.100s", fatal.Error())
	}
	if c.hasDisconnected {
		return "the client sent DISCONNECT"
	}
	return "the connection ended without a DISCONNECT"
}

// claimError returns an error unless CONNECT has succeeded. A failed CONNECT's change of the holder may still be
// committed later, and the session would then have a holder without a connection. The error makes forgetHolder ask
// the steward to look for such a session.
func (c *connection) claimError() error {
	if c.accepted.Load() {
		return nil
	}
	return errTakenOver
}
