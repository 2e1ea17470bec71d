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
// CONNACK's flag Session Present. The steps are:
//
//  1. Check the will, and that a new session fits the limits.
//  2. Replace the former holder: see claim.
//  3. Register the connection with the server, which from then on closes it if it loses the session.
//  4. Check that the form (the cluster's rule for turning a topic into a routing key) is unchanged, and that the
//     connection has not lost the session between steps 2 and 3. The server would have missed such a loss.
//  5. Resume the subscriptions.
func (c *connection) takeSession(ctx context.Context, p *mqtt.Connect) (present bool, err error) {
	mine := mqttstate.Session{Client: c.client, Login: c.login()}
	if p.Will != nil {
		if mine.Will, err = c.encodeWill(p.Will); err != nil {
			return false, err
		}
		// During an alarm, the broker accepts wills only within a budget of bytes.
		if !c.AcceptDespiteAlarm(messaging.Wills, len(mine.Will)) {
			return false, errTooManyWills
		}
		mine.WillDelay = p.Will.Properties.Number(mqtt.WillDelay, 0)
	}
	if c.server.Sessions.Session(c.vhost, c.client) == nil {
		if err := c.server.quota().checkRoom(c.expiry > 0, mine.Size()); err != nil {
			return false, err
		}
	}
	session, present, err := c.claim(ctx, mine, p.CleanStart)
	if err != nil {
		return false, err
	}
	c.server.addHolder(c)
	if err := c.checkForm(); err != nil {
		return false, err
	}
	if !c.holdsSession() {
		return false, errTakenOver
	}
	return c.resume(ctx, session, present)
}

// resume restores the session that the connection has just taken. The argument "present" says whether a former session
// goes on. The result is the flag Session Present for CONNACK, which steps 1 and 2 may correct.
//
//  1. It finds the session's queues and subscriptions. The queues may exist without a session, because they come from
//     RabbitMQ or from a backup. Their bindings then become the subscriptions, and the session counts as present.
//  2. It drops each unshared subscription whose queue was deleted. The session then counts as absent, so that the
//     client subscribes again.
//  3. If the session is present, it restores the unfinished messages of QoS 2.
//  4. It consumes the session's own queues, and then binds the shared subscriptions.
//
// Steps 1 and 2 only mark the changed parts of the session in c.batch. The reader's next commit saves them.
func (c *connection) resume(ctx context.Context, session *mqttstate.Session, present bool) (bool, error) {
	var queues []*topology.Queue
	c.server.Store.View(func(t *topology.State) { queues = t.MQTT().QueuesNamed(c.vhost, c.queues) })
	list := parseSubscriptions(c, session.Subscriptions)
	// A CONNECT may resume a persistent session, and set its expiry to 0. That session still uses its queues until
	// the connection ends.
	c.persistent = c.expiry > 0 || present || len(queues) > 0
	if !present && len(queues) > 0 {
		list, present = c.subscriptionsOf(queues), true
		c.batch.parts |= mqttstate.SubscriptionsPart
	}
	for _, s := range list {
		name := s.queue()
		if !s.isShared && !slices.ContainsFunc(queues, func(q *topology.Queue) bool { return q.Name == name }) {
			present = false // Somebody has deleted the queue, so the client must subscribe again.
			c.batch.parts |= mqttstate.SubscriptionsPart | mqttstate.FlightsPart
			continue
		}
		c.list(s) // This adds it to c.subscriptions.
		c.sender.add(s)
	}
	if present {
		c.parseFlights(session.Flights)
	}
	for _, q := range queues {
		if _, err := c.consume(ctx, q.Name, nil); err != nil {
			return false, err
		}
	}
	for _, s := range c.subscriptions {
		if s.isShared {
			if err := c.bind(ctx, s); err != nil {
				return false, err
			}
		}
	}
	c.divideSharedIDs() // Each shared queue gets its range of packet ids.
	return present, nil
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

// leaveSession gives the session up after the connection has ended. The first matching row applies:
//
//	case                                               the stored session
//	the connection doesn't hold the session            stays as it is
//	the session is persistent                          is kept
//	CONNECT has failed, so c.persistent may be unset   is kept, because it may be persistent
//	the session has a will or a shared subscription    is kept
//	any other clean session                            is deleted, by a change without parts
//
// A kept session is marked as disconnected. The steward then publishes its will, and ends it when it expires.
func (c *connection) leaveSession(ctx context.Context) {
	if c.holder == 0 { // The connection has never tried to take the session.
		return
	}
	change := c.changeOf(0)
	s := c.server.Sessions.Session(c.vhost, c.client)
	if s == nil || s.ID != c.holder { // s.ID names the holder. The connection has lost the session, or never got it.
		c.server.forgetHolder(c.holder, c.claimError())
		return
	}
	isKept := c.persistent || !c.accepted.Load() || len(s.Will)+len(s.Subscriptions) > 0
	if isKept {
		// The random holder id belongs to no connection, so the topology refuses a late change of this connection.
		change.Parts = mqttstate.HolderPart
		change.Holder = mqttstate.Holder{ID: base.RandomID(), Expiry: c.expiry, Left: time.Now().UnixMilli()}
		c.addDeparture(change)
	}
	// PUBCOMP ends a flight without a save. So save the flights now, or the next connection would resume finished ones.
	//
	// Don't save them if an error has ended the connection. They may then hold the packet id of a PUBLISH whose
	// changes were never committed, and the client's next attempt would wrongly count as a repeat.
	if c.persistent && c.accepted.Load() && c.fatal.Load() == nil && len(s.Flights) > 0 {
		change.Parts |= mqttstate.FlightsPart
		change.Flights = c.appendFlights(nil)
	}
	err := c.server.Sessions.Change(ctx, c.vhost, change)
	c.server.forgetHolder(c.holder, err)
}

// addDeparture adds the reason for the connection's end to a change, for operators.
func (c *connection) addDeparture(change *mqttstate.Change) {
	change.Parts |= mqttstate.DeparturePart
	switch fatal := c.fatal.Load(); {
	case fatal != nil:
		change.Departure = fmt.Sprintf("the broker closed the connection: %.100s", fatal.Error())
	case c.hasDisconnected:
		change.Departure = "the client sent DISCONNECT"
	default:
		change.Departure = "the connection ended without a DISCONNECT"
	}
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
