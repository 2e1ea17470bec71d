package amqp10clients

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	wire "github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// scene checks one part of the manual, on a connection and on objects of its own.
type scene struct {
	name string
	play func(*tour)
	// A fragile scene relies on a queue in memory, or on the absence of redeliveries. After a fault, a wrong
	// answer only abandons it. The tourist repeats it until it passes, so a lasting one still fails the run.
	fragile bool
	// A scene of the handshake gets a connection that has only been dialled, and no session.
	ofHandshake bool
}

// tour is one attempt at a scene.
type tour struct {
	*session
	prefix string // of the names of its objects

	requests, responses *link // nil before the first request
	requested           uint64
	declared            []string // the paths to delete in the end
}

func playTourist(a *stage.Actor) {
	scenes := slices.Concat(managementScenes, addressScenes, messageScenes, refusalScenes)
	next := a.IntN(len(scenes))
	for attempt := 0; a.Working(); attempt++ {
		if scenes[next].passes(a, fmt.Sprintf("%s-%d-", a.Name, attempt)) {
			a.Progress()
			next = (next + 1) % len(scenes)
		}
		a.Rest(10*time.Millisecond, 300*time.Millisecond)
	}
}

func (s scene) passes(a *stage.Actor, prefix string) bool {
	a.Tell("begins the scene %q", s.name)
	c := dial(a)
	defer c.hangUp()
	c.fragile = s.fragile
	if s.ofHandshake {
		s.play(&tour{session: &session{connection: c}})
		return !c.spoiled
	}
	c.login()
	c.open(nil)
	t := &tour{session: c.begin(wideWindow), prefix: prefix}
	s.play(t)
	if len(t.declared) > 0 { // The scene's receivers must end before their queues.
		t.end()
		t = &tour{session: c.begin(wideWindow), declared: t.declared}
	}
	for _, path := range t.declared {
		if status, _ := t.request(http.MethodDelete, path, nil); status != http.StatusOK && status != http.StatusNoContent {
			t.doubt("DELETE %s has the status %d", path, status)
		}
	}
	c.close()
	return !c.spoiled
}

// expect compares two values by their texts.
func (t *tour) expect(what string, got, want any) {
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.doubt("%s is %.200q, want %.200q", what, fmt.Sprint(got), fmt.Sprint(want))
	}
}

const managementNode = "/management"

// request sends a request to the management node, and returns the response.
func (t *tour) request(method, path string, body any) (status int, value wire.Value) {
	if t.requests == nil {
		t.requests = t.sender(address(managementNode), fields{attachName: "management"})
		t.responses = t.receiver(address(managementNode), fields{attachName: "management", attachSndSettleMode: modeSettled})
	}
	t.requested++
	properties := fields{propertyMessageID: t.requested, propertyTo: path, propertySubject: method, propertyReplyTo: "$me"}
	t.accepts(t.requests, section(wire.SectionProperties, properties), section(wire.SectionValue, body))
	response := t.next(t.responses) // The response has waited for this credit.
	t.expect("the response's correlation-id", element(response.Properties, propertyCorrelationID).Uint(), t.requested)
	status, _ = strconv.Atoi(text(element(response.Properties, propertySubject)))
	_, value, _, _ = wire.CutSection(response.Body)
	return status, value
}

// ask is like request, and checks the status.
func (t *tour) ask(method, path string, body any, want int) wire.Value {
	status, value := t.request(method, path, body)
	if status != want {
		t.doubt("%s %s has the status %d, want %d: %.200q", method, path, status, want, value.Bytes)
	}
	return value
}

// declareQueue declares a durable queue for this tour, and returns its name.
func (t *tour) declareQueue(suffix string, arguments object) string {
	name := t.prefix + suffix
	t.ask(http.MethodPut, queueAddress(name), object{"arguments": arguments}, http.StatusCreated)
	t.declared = append(t.declared, queueAddress(name))
	return name
}

// declareExchange declares an exchange for this tour, and returns its name.
func (t *tour) declareExchange(suffix string, settings object) string {
	name := t.prefix + suffix
	t.ask(http.MethodPut, "/exchanges/"+name, settings, http.StatusNoContent)
	t.declared = append(t.declared, "/exchanges/"+name)
	return name
}

func (t *tour) senderTo(target string) *link { return t.sender(address(target), nil) }

func (t *tour) receiverFrom(queue string) *link { return t.receiver(address(queueAddress(queue)), nil) }

// sends sends a message, and checks its outcome. Only rejected has a condition.
func (t *tour) sends(l *link, outcome uint64, condition string, sections ...any) {
	m := l.send(sections...)
	t.await("an outcome", func() bool { return m.outcome != 0 })
	if m.wasNacked() && m.condition != condition {
		t.interrupted("gets a nack")
	}
	t.expect("the outcome", fmt.Sprintf("%#x %s", m.outcome, m.condition), fmt.Sprintf("%#x %s", outcome, condition))
}

func (t *tour) accepts(l *link, sections ...any) { t.sends(l, wire.Accepted, "", sections...) }

// next grants credit for one message, and returns it. It returns an empty one if the connection is over.
func (t *tour) next(l *link) *arrival {
	l.grant(1)
	if !t.await("a message", func() bool { return len(l.inbox) > 0 }) {
		return new(arrival)
	}
	return l.take()[0]
}

// gets is like next, and checks the body.
func (t *tour) gets(l *link, body string) *arrival {
	m := t.next(l)
	t.expect("the body", string(m.Data), body)
	return m
}

// drains checks the bodies of all messages that a link can get now.
func (t *tour) drains(l *link, want ...string) {
	l.drain(100)
	var got []string
	for _, m := range l.take() {
		got = append(got, string(m.Data))
	}
	t.expect("the list of drained messages", got, want)
}
