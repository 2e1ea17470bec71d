package mqttclients

import (
	"fmt"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

const (
	// tick is the time between two looks at a client's timers.
	tick = 25 * time.Millisecond
	// emptyingTime is how long a client waits for its last messages. The ledger then names the lost ones.
	emptyingTime = 70 * time.Second
)

// client is a program with one client id. It publishes and subscribes on the same connection, because a
// session saves the exchanges of both directions together.
type client struct {
	dialer
	role      role
	version   uint64
	web       bool
	keepAlive time.Duration
	outbox    *outbox
	inbox     *inbox

	lastBroker string // the last one that has accepted the client; "" if none has
	lastFaults int    // the faults until then
	endingAt   time.Time
	done       bool
}

// connection is the state of a client's present link.
type connection struct {
	*link
	accepted      bool
	heard, pinged time.Time
	faults        int // the faults until the last tick
}

func newClient(a *stage.Actor, r role, own *ledger.Route, shared *sharedSubscription) *client {
	return &client{
		dialer:    dialer{Actor: a},
		role:      r,
		version:   stage.Pick(a, []uint64{v311, v5, v5}),
		web:       a.Chance(4),
		keepAlive: time.Duration(2+a.IntN(7)) * time.Second,
		outbox:    &outbox{Actor: a, role: r},
		inbox:     newInbox(a, r, own, shared),
	}
}

func (c *client) play() {
	defer c.goroutines.Wait()
	for !c.done && c.Context().Err() == nil {
		l, err := c.dial(stage.Pick(c.Actor, c.Brokers), c.version, c.web)
		if err != nil {
			continue
		}
		c.serve(&connection{link: l, heard: time.Now(), pinged: time.Now(), faults: c.Faults()})
		if !c.done { // A clean session that has lasted to the end still owes its messages.
			c.inbox.disconnected()
		}
	}
}

// serve returns when the client has given the connection up.
func (c *client) serve(conn *connection) {
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	conn.send(c.connectPacket())
	for goesOn := true; goesOn; {
		if len(conn.packets) == 0 {
			conn.flush()
		}
		select {
		case p, isOpen := <-conn.packets:
			goesOn = isOpen && c.handle(conn, p)
			if !goesOn {
				conn.hangUp()
				c.Rest(0, 100*time.Millisecond)
			}
		case <-ticker.C:
			goesOn = !c.leave(conn)
			if goesOn && conn.accepted {
				c.work(conn)
			}
		}
	}
}

func (c *client) connectPacket() packet {
	session := "clean=1"
	if c.role.persistent {
		session = "session-expiry=86400"
	}
	const format = "CONNECT client=%s user=guest password=guest keep-alive=%d receive-maximum=%d %s"
	return mqtttest.Parse(fmt.Sprintf(format, c.Name, c.keepAlive/time.Second, c.inbox.window, session))
}

// handle reports whether the connection goes on.
func (c *client) handle(conn *connection, p packet) bool {
	conn.heard = time.Now()
	kind := p.Kind()
	switch {
	case conn.accepted == (kind == "CONNACK"):
		c.Failf("got %v, but exactly the first packet must be a CONNACK", p)
		return false
	case kind == "DISCONNECT", kind == "CONNACK" && reasonOf(p) != mqtt.Success:
		c.Tell("is sent away: %v", p)
		conn.socket.Record.Dropped()
		if !isCausedByAFault(p) {
			c.Failf("got %v, which no fault explains", p)
		}
		return false
	case kind == "CONNACK":
		c.accepted(conn, p.Number("present") == 1)
	case kind == "PUBACK", kind == "PUBREC", kind == "PUBCOMP":
		c.outbox.handle(conn.link, p)
	case kind == "SUBACK", kind == "PUBLISH", kind == "PUBREL":
		c.inbox.handle(conn.link, p)
	case kind != "PINGRESP":
		c.Failf("got %v, for which it has not asked", p)
	}
	return true
}

// accepted lets a first CONNACK of a persistent session say anything, because an earlier one may have been lost.
func (c *client) accepted(conn *connection, present bool) {
	broker := conn.socket.Broker
	c.Tell("is accepted by %s, session present: %t", broker, present)
	resumes := c.role.persistent && c.lastBroker != ""
	switch {
	case present && !c.role.persistent:
		c.Failf("has asked for a clean session, but %s says that a session is present", broker)
	case resumes && !present:
		c.Failf("has lost its session at %s, although %s had confirmed it", broker, c.lastBroker)
	case resumes && broker != c.lastBroker && c.Faults() > c.lastFaults:
		c.Reach(sessionMoved)
	}
	conn.accepted = true
	c.lastBroker = broker
	c.lastFaults = c.Faults()
	c.inbox.connected(conn.link)
	c.outbox.connected(conn.link)
}

func (c *client) work(conn *connection) {
	if time.Since(conn.pinged) >= c.keepAlive/2 {
		conn.pinged = time.Now()
		conn.send(packet{"PINGREQ"})
	}
	c.inbox.answers.sendDue(conn.link)
	c.outbox.publishDue(conn.link)
	if c.inbox.servedInCalm && (c.outbox.servedInCalm || c.role.gap == 0) {
		c.Progress()
	}
}

// leave ends the connection if the client has a reason or a whim, and reports whether it has done so.
func (c *client) leave(conn *connection) bool {
	ticksPerWhim := 400
	if conn.faults != c.Faults() { // The broker may be paused now, with packets that it will read late.
		conn.faults = c.Faults()
		ticksPerWhim = 6
	}
	if !c.role.persistent { // Only a clean session that lasts until the end must get all its messages.
		ticksPerWhim *= 5
	}
	switch {
	case conn.accepted && c.hasFinished():
		c.done = true
		c.disconnect(conn)
	case time.Since(conn.heard) > 2*c.keepAlive:
		c.Tell("gives up a silent connection")
		conn.hangUp()
	case !c.Misbehaves(ticksPerWhim):
		return false
	case c.Chance(2):
		c.abandon(conn)
	case conn.accepted && c.Chance(2):
		c.disconnect(conn)
	default:
		conn.hangUp()
	}
	return true
}

func (c *client) hasFinished() bool {
	if c.Working() {
		return false
	}
	if c.endingAt.IsZero() {
		c.endingAt = time.Now()
	}
	if len(c.outbox.flights) > 0 {
		return false
	}
	return c.inbox.endIfEmpty() || time.Since(c.endingAt) > emptyingTime
}

// disconnect is a hang-up to the ledger, because MQTT has no answer to DISCONNECT.
func (c *client) disconnect(conn *connection) {
	c.Tell("disconnects")
	conn.send(packet{"DISCONNECT"})
	conn.close()
}

// abandon leaves the socket open for a while, so that the next CONNECT meets a living connection.
func (c *client) abandon(conn *connection) {
	c.Tell("abandons its connection")
	c.Reach(oldLinkLives)
	conn.socket.Record.HungUp()
	c.goroutines.Go(func() {
		c.Rest(100*time.Millisecond, 8*time.Second)
		conn.hangUp()
	})
}

func topicOf(r *ledger.Route) string { return strings.ReplaceAll(r.Key, ".", "/") }
