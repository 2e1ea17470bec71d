package mqttserver

import (
	"context"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/devices"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

var errBorrowedQueues = mqtt.Errorf(mqtt.BadClientID,
	"a session of release 0.4.0 has this id's queues, because its id differs only by CR or LF: end that session with a clean start")

// predecessor is what a CONNECT finds under its client id.
type predecessor struct {
	devices.Session                   // its ID is 0 if there is no session
	names           [2]string         // of the session's own queues
	newNames        [2]string         // of the queues of a session that replaces it
	own, shared     []*topology.Queue // the queues that exist
}

// claim replaces the session's holder, and does what the end of the former connection has made due.
func (c *connection) claim(ctx context.Context, mine devices.Session, cleanStart bool) (now *devices.Session, present bool, err error) {
	for began := time.Now(); ; {
		var old predecessor
		c.WaitFor(func() { old, err = c.awaitPredecessor(ctx, began) })
		if err == nil && old.Broker != "" && c.hasGivenUp() {
			err = errGivenUp
		}
		if err == nil {
			err = c.mayTake(&old)
		}
		if err == nil {
			c.WaitFor(func() { now, present, err = c.succeed(ctx, &old, mine, cleanStart) })
		}
		if err != nil || now != nil {
			return now, present, err
		}
		if c.State() != messaging.Running { // A deleted vhost refuses every change.
			return nil, false, errTakenOver
		}
	}
}

// awaitPredecessor gives the session's holder some time to leave.
func (c *connection) awaitPredecessor(ctx context.Context, began time.Time) (old predecessor, err error) {
	for err == nil {
		c.server.Store.View(func(t *topology.State) { old, err = findPredecessor(t, c.vhost, c.client) })
		waited := time.Since(began)
		mustWait := old.Broker != "" && waited < leaveTime || old.Tidying && waited < tidyTime
		if err != nil || !mustWait {
			break
		}
		err = base.Sleep(ctx, pollTime)
	}
	return old, err
}

func findPredecessor(t *topology.State, vhost, client string) (predecessor, error) {
	names, ok := t.SessionQueues(vhost, client)
	if !ok {
		return predecessor{}, errBorrowedQueues
	}
	old := predecessor{names: names, newNames: t.NewSessionQueues(client), own: t.QueuesNamed(vhost, names)}
	if found := t.Devices(vhost).Session(client); found != nil {
		old.Session = *found
	}
	for _, name := range old.SharedQueues() {
		if q := t.Queue(vhost, name); q != nil {
			old.shared = append(old.shared, q)
		}
	}
	return old, nil
}

// mayTake checks the rights on all queues of a session. A CONNECT without a clean start needs them too,
// because it sets the session's expiry.
func (c *connection) mayTake(old *predecessor) error {
	for _, q := range append(old.own, old.shared...) {
		if err := c.May(q.Name, topology.Configure, topology.Read); err != nil {
			return err
		}
	}
	return nil
}

// succeed is one attempt of claim. It returns no session if the holder has changed meanwhile.
func (c *connection) succeed(ctx context.Context, old *predecessor, mine devices.Session, cleanStart bool) (now *devices.Session, present bool, err error) {
	s := c.server
	if c.holder == 0 {
		c.holder = base.RandomID()
		s.setHolder(c.holder, nil)
	}
	mine.Holder = devices.Holder{ID: c.holder, Broker: s.Broker, Expiry: c.expiry}
	at := time.Now().UnixMilli()
	ends := cleanStart || old.ID != 0 && endOf(&old.Session, at) <= at
	willIsDue := len(old.Will) > 0 && (ends || willTimeOf(&old.Session, at) <= at)
	change := devices.Change{IfHolder: old.ID, Parts: devices.HolderPart, Session: mine}
	if !willIsDue {
		change.Parts |= devices.WillPart
	}
	c.queues = old.names
	if ends {
		change.Parts |= devices.SubscriptionsPart | devices.FlightsPart
		c.queues = old.newNames
	}
	if ends && (len(old.own) > 0 || old.Expiry > 0) {
		change.Expiry = 0 // See endPredecessor.
	}
	now, err = s.change(ctx, c.vhost, &change)
	if now != nil && willIsDue {
		if err = s.publishWill(ctx, c.vhost, now); err == nil {
			_, err = s.change(ctx, c.vhost, &devices.Change{IfHolder: c.holder, Parts: devices.WillPart, Session: mine})
		}
	}
	if now != nil && err == nil && ends {
		err = c.endPredecessor(ctx, old, now, mine)
	}
	if err != nil && ends {
		c.expiry = 0 // The steward deletes the queues that remain.
	}
	return now, !ends && old.ID != 0, err
}

// endPredecessor deletes the queues of the session that a claim has ended, and then gives the new session its
// expiry. Until then the session has none, so a further CONNECT ends it too, and declares other queues. It
// would otherwise adopt these queues, and a late deletion would take its messages.
func (c *connection) endPredecessor(ctx context.Context, old *predecessor, now *devices.Session, mine devices.Session) error {
	s := c.server
	var own []*topology.Queue
	s.Store.View(func(t *topology.State) {
		if held := t.Devices(c.vhost).Session(c.client); held != nil && held.ID == c.holder {
			own = t.QueuesNamed(c.vhost, old.names)
		}
	})
	err := s.discard(ctx, c.vhost, own, old.SharedQueues())
	if err == nil && now.Expiry != mine.Expiry {
		_, err = s.change(ctx, c.vhost, &devices.Change{IfHolder: c.holder, Parts: devices.HolderPart, Session: mine})
	}
	return err
}
