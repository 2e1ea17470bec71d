package mqttserver

import (
	"context"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/access"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// A CONNECT claims the session of its client id. It first gives the present holder a moment to leave, and checks the
// user's rights on the session's queues (claimCheck). Then it replaces the holder (takeover.go).

// Release 0.4.0 left CR and LF out of the names of a session's queues. So a session that it has stored for the id
// "a\n" has the queues that the id "a" needs. errBorrowedQueues then refuses a CONNECT with the id "a".
var errBorrowedQueues = mqtt.Errorf(mqtt.BadClientID,
	"a session of release 0.4.0 has this id's queues, because its id differs only by CR or LF: end that session with a clean start")

// predecessor is what a CONNECT finds under its client id.
type predecessor struct {
	mqttstate.Session                   // its ID is 0 if there is no session
	names             [2]string         // of the session's own queues: for QoS 0, and for QoS 1 and 2
	newNames          [2]string         // of a new session's queues; they differ only for the sessions of 0.4.0 described above
	own, shared       []*topology.Queue // the session's own queues and those of its shared subscriptions, if they exist
}

// claim makes the connection the holder of its session, and reports whether the former session goes on. It returns
// the session as it was right after the change of its holder. It tries again if another holder takes the session
// first. The parameter "mine" holds the login and the will of this CONNECT.
func (c *connection) claim(ctx context.Context, mine mqttstate.Session, cleanStart bool) (held *mqttstate.Session, present bool, err error) {
	check := claimCheck{claimant: heir{c}, store: c.server.Store, changed: &c.server.changed, vhost: c.vhost, client: c.client, began: time.Now()}
	for {
		old, err := check.admit(ctx)
		if err != nil {
			return nil, false, err
		}
		t := c.planTakeover(old, mine, cleanStart)
		c.WaitFor(func() { err = t.run(ctx) })
		if err != errOvertaken { // The takeover has succeeded, or has failed for good.
			return t.held, t.continuesSession(), err
		}
		// If the vhost was deleted, no attempt can take the session, and each returns errOvertaken. The connection is
		// closing then, so this check ends the loop.
		if c.State() != messaging.Running {
			return nil, false, errTakenOver
		}
	}
}

// claimant is the connection that asks for a session.
type claimant interface {
	WaitFor(func()) // runs a function that blocks, and lets other connections use the reader's CPU slot meanwhile
	BlockState() messaging.BlockState
	Access() *access.Checker
	hasGivenUp() bool
	mayInherit(*mqttstate.Session) error
}

// claimCheck decides when and whether one CONNECT may replace its session's holder.
type claimCheck struct {
	claimant      claimant
	store         Store
	changed       *base.Signal // a session has changed
	vhost, client string
	began         time.Time // the predecessor's time to leave counts from here, for all attempts
}

// admit returns the predecessor, if the connection may replace it. It changes nothing.
func (c *claimCheck) admit(ctx context.Context) (old predecessor, err error) {
	c.claimant.WaitFor(func() { old, err = c.awaitPredecessor(ctx) })
	if err != nil {
		return old, err
	}
	// Broker names the holder's broker. It is empty while the session waits for its client.
	if old.Broker != "" && c.claimant.hasGivenUp() { // A client that has hung up must not displace a connected one.
		return old, errGivenUp
	}
	return old, c.mayTake(&old)
}

// awaitPredecessor gives the session's holder some time to leave.
func (c *claimCheck) awaitPredecessor(ctx context.Context) (old predecessor, err error) {
	for {
		changed := c.changed.Next()
		c.store.View(func(t *topology.State) { old, err = findPredecessor(t, c.vhost, c.client) })
		left := old.timeToLeave(c.claimant.BlockState()) - time.Since(c.began)
		if err != nil || left <= 0 {
			return old, err
		}
		select {
		case <-changed:
		case <-time.After(left):
		case <-ctx.Done():
			return old, context.Cause(ctx)
		}
	}
}

// timeToLeave returns how long a CONNECT waits for the present holder to give the session up by itself.
func (p *predecessor) timeToLeave(alarm messaging.BlockState) time.Duration {
	switch {
	case p.Tidying: // The steward is publishing the will, or ending the session.
		return tidyTime
	case p.Broker != "" && alarm != messaging.NoAlarm: // A connection holds the session, and an alarm slows it.
		return blockedLeaveTime
	case p.Broker != "":
		return leaveTime
	}
	return 0
}

func findPredecessor(t *topology.State, vhost, client string) (predecessor, error) {
	names, ok := t.MQTT().SessionQueues(vhost, client)
	if !ok {
		return predecessor{}, errBorrowedQueues
	}
	old := predecessor{names: names, newNames: mqttstate.SessionQueues(client), own: t.MQTT().QueuesNamed(vhost, names)}
	if found := t.MQTT().Of(vhost).Session(client); found != nil {
		old.Session = *found
	}
	for _, name := range old.SharedQueues() {
		if q := t.Queue(vhost, name); q != nil {
			old.shared = append(old.shared, q)
		}
	}
	return old, nil
}

// mayTake checks the rights on all queues of a session. A clean start needs them because it deletes queues. Any
// other CONNECT needs them too, because it sets the session's expiry, at which the queues are deleted.
func (c *claimCheck) mayTake(old *predecessor) error {
	for _, q := range append(old.own, old.shared...) {
		if err := c.claimant.Access().May(q.Name, users.Configure, users.Read); err != nil {
			return err
		}
	}
	return c.claimant.mayInherit(&old.Session)
}

// heir is the claimant for a connection.
type heir struct{ *connection }

// mayInherit checks the rights on the subscriptions of another user's session. Anyone can choose its client id, and
// could otherwise end it, or delete its messages. The session's own user must be able to start clean after it has lost
// a right.
func (c heir) mayInherit(old *mqttstate.Session) error {
	if old.Login.User == "" || old.Login.User == c.login().User { // Release 0.4.0 stored no user.
		return nil
	}
	for _, s := range parseSubscriptions(c.connection, old.Subscriptions) {
		if err := s.mayRead(); err != nil {
			return err
		}
	}
	return nil
}
