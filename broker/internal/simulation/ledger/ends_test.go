package ledger

import (
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport/losses"
)

// holder is a consumer at the broker b2 that has got a message.
type holder struct {
	*scene
	*Consumer
	Delivery
	socket *Connection
	later  []func() // what happens after the message has come again
}

type endStep func(h *holder)

func acks(h *holder)    { h.Acked() }
func rejects(h *holder) { h.Rejected() }
func takes(h *holder)   { h.Taken() }
func refused(h *holder) { h.AckRefused() }
func leaves(h *holder)  { h.Leaves() }
func closed(h *holder)  { h.Closed() }
func hangsUp(h *holder) { h.socket.HungUp() }
func dropped(h *holder) { h.socket.Dropped() }
func asks(h *holder)    { h.socket.Asks().Answered() }
func stalls(h *holder)  { h.socket.Stalls(h.now + 2*storeTime) }
func fault(h *holder)   { h.Fault(h.now) }
func waits(h *holder)   { h.now += storeTime }
func calms(h *holder)   { h.now += resumeTime + storeTime }
func killed(h *holder)  { h.BrokerEnds("b2") }

func anotherIsKilled(h *holder) { h.BrokerEnds("b3") }
func anotherReturns(h *holder)  { h.OutageEnds("b3") }

func afterwards(steps ...endStep) endStep {
	return func(h *holder) {
		for _, step := range steps {
			h.later = append(h.later, func() { step(h) })
		}
	}
}

const (
	stillHeld = "still held it"
	noEnd     = "no end has met its ack"
	wasStored = "its ack was stored"
)

// After the steps of each case, the message comes to another consumer, with the flag.
var ends = map[string]struct {
	steps     []endStep
	excuse    *losses.Excuse
	complaint string
}{
	"no end":                         {nil, nil, stillHeld},
	"an orderly close":               {[]endStep{leaves, closed}, nil, ""},
	"a close without an answer":      {[]endStep{leaves, afterwards(hangsUp)}, losses.ConsumerEnded, ""},
	"a hang-up":                      {[]endStep{hangsUp}, losses.ConsumerEnded, ""},
	"a close by the broker":          {[]endStep{afterwards(dropped)}, losses.ConsumerEnded, ""},
	"the loss of its broker":         {[]endStep{killed}, losses.ConsumerEnded, ""},
	"the loss of another broker":     {[]endStep{anotherIsKilled}, nil, stillHeld},
	"a later close":                  {[]endStep{fault, afterwards(leaves, closed, hangsUp)}, nil, stillHeld},
	"a later hang-up":                {[]endStep{afterwards(hangsUp)}, nil, stillHeld},
	"a much later close by a broker": {[]endStep{afterwards(waits, dropped)}, nil, stillHeld},
	"an end that a fault hides":      {[]endStep{fault, afterwards(waits, hangsUp)}, losses.ConsumerEnded, ""},
	"an end after a later answer":    {[]endStep{fault, afterwards(asks, hangsUp)}, nil, stillHeld},

	"an ack, and no end":                   {[]endStep{acks}, nil, noEnd},
	"an ack, and an orderly close":         {[]endStep{acks, leaves, closed}, nil, wasStored},
	"an ack, a close and a kill":           {[]endStep{fault, acks, leaves, closed, killed}, nil, wasStored},
	"an ack, and a close without answer":   {[]endStep{acks, leaves, hangsUp}, losses.AckMetEnd, ""},
	"an ack, and a hang-up":                {[]endStep{acks, hangsUp}, losses.AckMetEnd, ""},
	"an ack, and a close by the broker":    {[]endStep{acks, dropped}, losses.AckMetEnd, ""},
	"an ack, and a kill":                   {[]endStep{acks, killed}, losses.AckMetEnd, ""},
	"an ack, and another broker's kill":    {[]endStep{acks, anotherIsKilled}, nil, noEnd},
	"an ack after the hang-up":             {[]endStep{hangsUp, calms, acks}, losses.AckMetEnd, ""},
	"an ack long before a hang-up":         {[]endStep{acks, waits, hangsUp}, nil, noEnd},
	"an ack long before a kill":            {[]endStep{acks, waits, killed}, nil, noEnd},
	"an ack that a fault holds up":         {[]endStep{fault, acks, waits, killed}, losses.AckMetEnd, ""},
	"an ack that outlasts a fault":         {[]endStep{fault, acks, calms, killed}, nil, noEnd},
	"an ack that an outage holds up":       {[]endStep{anotherIsKilled, acks, calms, killed}, losses.AckMetEnd, ""},
	"an ack that outlasts an outage":       {[]endStep{anotherIsKilled, acks, anotherReturns, calms, killed}, nil, noEnd},
	"an ack that a slow reader holds up":   {[]endStep{stalls, acks, waits, hangsUp}, losses.AckMetEnd, ""},
	"an ack that was read, and a hang-up":  {[]endStep{fault, acks, asks, hangsUp}, nil, noEnd},
	"an ack that was read, and a kill":     {[]endStep{acks, asks, killed}, losses.AckMetEnd, ""},
	"an ack after an answer":               {[]endStep{asks, acks, hangsUp}, losses.AckMetEnd, ""},
	"a refused ack, and an orderly close":  {[]endStep{acks, refused, leaves, closed}, nil, ""},
	"a rejection, a close and a hang-up":   {[]endStep{rejects, leaves, closed, hangsUp}, nil, noEnd},
	"a rejection, a close and a kill":      {[]endStep{rejects, leaves, closed, killed}, losses.AckMetEnd, ""},
	"no ack is due, and a hang-up follows": {[]endStep{takes, asks, hangsUp}, losses.AckMetEnd, ""},
	"no ack is due, and no end follows":    {[]endStep{takes}, nil, noEnd},
}

func TestOnlyAKnownEndExcusesARepeat(t *testing.T) {
	for name, c := range ends {
		s := newScene()
		m := s.promised(s.toQueue)
		h := &holder{scene: s, socket: s.Connection("c", "b2")}
		h.Consumer = h.socket.Consumer(s.queue)
		h.Delivery = h.Got(m.Body(), false)
		for _, step := range c.steps {
			step(h)
		}
		s.take(s.queue, m, true).Acked()
		for _, step := range h.later {
			step()
		}
		s.Judge()
		got := strings.Join(s.complaints, "; ")
		switch {
		case (got == "") != (c.complaint == "") || !strings.Contains(got, c.complaint):
			t.Errorf("%s: the ledger complains %q, want %q", name, got, c.complaint)
		case got == "" && s.shares.Repeats[c.excuse] != 1:
			t.Errorf("%s: %v\nwant one repeat with the excuse %v", name, s.shares, c.excuse)
		}
	}
}

func TestAConsumerThatGetsAndAcksOneMessageAgainAndAgainFails(t *testing.T) {
	for _, end := range []func(*Connection){func(*Connection) {}, (*Connection).HungUp, (*Connection).Dropped} {
		s := newScene()
		m := s.promised(s.toQueue)
		s.Fault(s.now + time.Minute)
		socket := s.Connection("c", "b1")
		c := socket.Consumer(s.queue)
		for i := range 1000 {
			c.Got(m.Body(), i > 0).Acked()
		}
		end(socket)
		s.Judge()
		if len(s.complaints) != 1 || !strings.Contains(s.complaints[0], noEnd) {
			t.Errorf("the ledger complains %q, want one complaint that %s", s.complaints, noEnd)
		}
	}
}

func TestAnEarlierEndOfTheBrokerExcusesNothing(t *testing.T) {
	s := newScene()
	m := s.promised(s.toQueue)
	s.BrokerEnds("b1")
	s.OutageEnds("b1")
	s.take(s.queue, m, false).Acked()
	s.take(s.queue, m, true).Acked()
	s.Judge()
	if len(s.complaints) != 1 {
		t.Errorf("the ledger complains %q, want one complaint", s.complaints)
	}
}

func TestTheCloseOfAConnectionPromisesTheAcksOfAllItsConsumers(t *testing.T) {
	s := newScene()
	socket := s.Connection("c", "b2")
	messages := []*Message{s.promised(s.toQueue), s.promised(s.toQueue)}
	for _, m := range messages {
		socket.Consumer(s.queue).Got(m.Body(), false).Acked()
	}
	socket.Leaves()
	socket.Closed()
	s.BrokerEnds("b2")
	for _, m := range messages {
		s.take(s.queue, m, true)
	}
	s.Judge()
	if len(s.complaints) != len(messages) {
		t.Errorf("the ledger complains %q, want a complaint for each of %d messages", s.complaints, len(messages))
	}
}
