package amqp091clients

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// patience is how long a scene waits for an event. It exceeds the publish timeout.
const patience = 40 * time.Second

// trip is what the connections of one scene share.
type trip struct {
	*program
	prefix      string
	faults      int   // the stage's count at the scene's start
	cutWrites   int64 // the actor's count at the scene's start
	healthy     bool  // no earlier fault lasts into the scene
	names       int
	connections []*connection
	removals    []amqp.Method
	isOver      atomic.Bool
}

// tour is a connection of a scene, with a channel in confirm mode. After an error on any of the scene's
// connections, its methods neither wait nor complain, so a scene needs no checks of errors.
type tour struct {
	*trip
	*channel
	login login
}

func (t *trip) tourist(user string) login {
	l := t.guest()
	l.user = user
	l.password = user
	l.vhost = tourVhost
	return l
}

// enter opens a further connection, to a random broker.
func (t *trip) enter(l login) *tour {
	next := &tour{trip: t, login: l}
	next.reopen(t.dial(l))
	return next
}

func (t *trip) dial(l login) *connection {
	c := t.newConnection(l)
	if t.goesWell() {
		t.connect(c, l)
	} else {
		c.fail(errClosed)
	}
	t.connections = append(t.connections, c)
	return c
}

func (t *tour) reopen(c *connection) {
	t.channel = c.open()
	t.selectConfirms()
}

func (t *trip) goesWell() bool {
	return !slices.ContainsFunc(t.connections, func(c *connection) bool { return c.err != nil && c.err != errClosed })
}

// end closes the connections, and returns the scene's error. An interruption of one explains the errors of the others.
func (t *trip) end() (result error) {
	t.isOver.Store(true)
	for _, c := range t.connections {
		if t.goesWell() {
			c.close()
		}
		c.drop()
		if c.err != errClosed && (result == nil || t.isExcused(c.err)) {
			result = c.err
		}
	}
	return result
}

// metFault reports whether a fault has begun during the scene, or whether one of its brokers may have missed
// the changes of another. A broker that was partitioned learns of them only after it has reconnected.
//
// The client's own hang-up counts as a fault. Its reader misses that hang-up if connection.close has come first.
func (t *trip) metFault() bool {
	if t.CutWrites() > t.cutWrites {
		return true
	}
	spans := slices.ContainsFunc(t.connections, func(c *connection) bool { return c.broker != t.connections[0].broker })
	return t.Faults() > t.faults || (spans && !t.healthy)
}

// name returns a new name for an object.
func (t *trip) name() string {
	t.names++
	return fmt.Sprintf("%s.%d", t.prefix, t.names)
}

// want ends the scene with a complaint, unless the condition holds.
func (t *tour) want(holds bool, format string, args ...any) {
	if !holds && t.goesWell() {
		t.conn.failf("want "+format, args...)
	}
}

// wantOrFault is like want, for a condition that any fault can break, even one that began before the scene.
func (t *tour) wantOrFault(holds bool, what string) {
	if !holds && !t.healthy {
		t.conn.fail(fmt.Errorf("%w: want %s", errInterrupted, what))
	}
	t.want(holds, "%s", what)
}

// excuseIfPartitioned follows the commit of an unroutable message. A broker without a majority refuses it, because
// that broker may have missed a binding.
func (t *tour) excuseIfPartitioned() {
	if closed, is := errors.AsType[*closure](t.conn.err); is && closed.code == amqp.CodePreconditionFailed && !t.healthy {
		t.conn.err = fmt.Errorf("%w: %v", errInterrupted, closed)
	}
}

// eventually asks again until the condition holds.
func (t *tour) eventually(what string, holds func() bool) {
	began := time.Now()
	for pause := time.Millisecond; t.goesWell() && t.conn.err == nil && !holds(); pause = min(2*pause, pollInterval) {
		t.conn.rest(pause, pause)
		t.want(time.Since(began) < patience && (!t.metFault() || time.Since(began) < 3*time.Second), "%s", what)
	}
}

// ask returns a request's answer, or an empty one after an error.
func ask[Answer any](t *tour, request amqp.Method) *Answer {
	if c := t.call(request); c != nil {
		return any(c.method).(*Answer)
	}
	return new(Answer)
}

// refuses checks that a request fails with the given code. The tour then has a new channel.
func (t *tour) refuses(code uint16, request amqp.Method) {
	t.call(request)
	t.reopenAfter(code)
}

// closes is like refuses, for frames that are already sent and have no answer.
func (t *tour) closes(code uint16) { t.refuses(code, &amqp.BasicQos{}) }

// reopenAfter checks that the broker has just sent the given error. The codes 4xx close only the channel.
func (t *tour) reopenAfter(code uint16) {
	if code >= amqp.CodeFrameError {
		t.endedWith(code)
		t.reopen(t.dial(t.login))
	} else if t.isClosedWith(code, false) {
		t.conn.err = nil
		t.reopen(t.conn)
	}
}

// endedWith checks that the broker has just closed the connection with the given error.
func (t *tour) endedWith(code uint16) {
	if t.isClosedWith(code, true) {
		t.conn.drop()
		t.conn.err = errClosed
	}
}

func (t *tour) isClosedWith(code uint16, connection bool) bool {
	t.want(t.conn.err != nil, "the error %d", code)
	var closed *closure
	return errors.As(t.conn.err, &closed) && closed.code == code && closed.connection == connection
}

// refusesLogin checks that the handshake fails with the given code.
func (t *tour) refusesLogin(code uint16, l login) {
	(&tour{trip: t.trip, channel: t.dial(l).control}).endedWith(code)
}

// api makes a request over HTTP, at the tour's broker.
func (t *tour) api(method, path string, body, answer any) {
	if !t.goesWell() {
		return
	}
	i := slices.IndexFunc(t.Brokers, func(b stage.Broker) bool { return b.Name == t.conn.broker })
	err := t.APIAt(t.Brokers[i], method, path, body, answer)
	var status *stage.StatusError
	if errors.As(err, &status) && status.Status < http.StatusInternalServerError {
		t.conn.fail(err)
	} else if err != nil {
		t.conn.fail(fmt.Errorf("%w: %v", errInterrupted, err))
	}
}
