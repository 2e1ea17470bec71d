package pumps

import (
	"cmp"
	"slices"
	"time"
)

// The type transfer decides what a pump does with its messages. It reads no clock, and does no I/O.
// driver.go tells it what has happened, and carries out what it decides.
//
//	source ──▶ launch ──▶ flight ──(confirm)──▶ acks ──▶ source
//	            ▲  │        │
//	            │  │        │ (nack, return, lost connection)
//	            │  ▼        ▼
//	           refused ◀────┘
//	            ▲  │
//	    (retry) │  ▼ (no route, or never acceptable)
//	           aside
//
// Only the method settle prepares an ack, and only confirm and sortFlight call it, for messages that the
// destination has stored. An ack from any other place could lose a message.

const (
	// maxWindow limits how many messages may await their confirms. maxBatch limits the messages per write.
	maxWindow = 2048
	maxBatch  = 256
)

// Refusal begins the status of a pump whose destination nacks its messages.
const Refusal = "the destination refuses messages: its queue is full or unavailable"

// transfer is the state of one run of a pump.
type transfer struct {
	rules  transferRules
	intake intake // whether the source delivers, and may get acks: intake.go
	trial  trial  // whether the source delivers only one message at a time: trial.go
	window window // how many messages may be in flight: window.go
	flight flight
	// refused holds the messages to publish before any new one: those that the destination has refused, and
	// those that launch has held back. Invariant: they are newer than all in flight, unless they were set
	// aside. That holds because a refusal empties the whole flight: see sortFlight.
	refused []*message
	aside   aside // the messages that wait while later ones pass: aside.go
	acks    acks
	effects effects
}

// transferRules holds the settings of a transfer. They never change.
type transferRules struct {
	prefetch, limit int  // see Pump
	cautious        bool // consumers begin with a trial until a message has passed, and the status gives advice
	oneExchange     bool // all messages go to the same exchange
	// cancelsInOrder says that the source sends its last delivery before it answers a cancel.
	cancelsInOrder bool
	// outwaitsRoutes says that the transfer retries missing routes even after it has cancelled its consumer.
	// It is false if Pump.Until ends the pump for good, because that end must not wait for a binding.
	outwaitsRoutes bool
}

// flight holds the messages that await the destination's answer.
type flight struct {
	messages  []*message // in the order of publishing
	last      *message   // the message that was published last; it stays after its answer
	isolation isolation  // of that message
}

// isolation says whether a message was in flight alone. If the destination closes its channel, only such a
// message is known to be the cause.
type isolation uint8

const (
	withOthers isolation = iota
	alone                // no other message was in flight, but others may follow
	probing              // no other message may follow until the answer comes: see destination.mayRefuse
)

// acks holds the acks for the source.
type acks struct {
	prepared []ack
	covered  int // the number of messages that the prepared acks cover
	sent     int // the number of messages that were acked so far
}

// effects lists what the driver must do after a call of the transfer.
type effects struct {
	released []*message // these no longer count against the source's memory bound
	passed   int        // the number of messages that the destination has stored
	cancel   bool       // the consumer must be cancelled
	notices  []notice   // changes of the link's status, oldest first
}

// notice is a change of the link's status.
type notice struct {
	kind   noticeKind
	reason string // for noticeWaiting; "" means that the link forwards again
	err    error  // for noticeDown
}

type noticeKind uint8

const (
	noticeRunning noticeKind = iota
	noticeWaiting
	noticeDown
)

// messageCheck holds the methods of a destination that judge a message without I/O.
type messageCheck interface {
	// unfit returns why the destination would close its connection because of a message, or "".
	unfit(*message) string
	// mayRefuse reports whether a message could cause a refusal that no earlier message has ruled out. If
	// so, the message travels alone. A refusal would lose the confirms of the earlier messages, and the
	// pump would then pass those a second time.
	mayRefuse(*message) bool
}

// newTransfer returns a transfer without a consumer. For proven, see trial.proven.
func newTransfer(rules transferRules, proven bool) *transfer {
	return &transfer{
		rules:  rules,
		trial:  trial{proven: proven},
		window: window{size: 1},
		aside:  aside{unrouted: map[route][]*message{}},
	}
}

// hasReachedLimit reports whether the transfer has acked all messages that it should pass.
func (t *transfer) hasReachedLimit() bool { return t.rules.limit > 0 && t.acks.sent >= t.rules.limit }

// isBusy reports whether the consumer may still deliver, or one of its messages still needs work.
func (t *transfer) isBusy() bool {
	awaitsRoutes := t.intake.state == cancelled && t.rules.outwaitsRoutes && len(t.aside.unrouted) > 0
	return t.intake.isOpen() || len(t.flight.messages) > 0 || len(t.refused) > 0 || awaitsRoutes
}

// room returns how many messages the next batch may have.
func (t *transfer) room(to messageCheck) int {
	if len(t.flight.messages) > 0 {
		nextMustProbe := len(t.refused) > 0 && to.mayRefuse(t.refused[0])
		if t.flight.isolation == probing || nextMustProbe {
			return 0
		}
	}
	return max(min(t.window.size-len(t.flight.messages), maxBatch), 0)
}

// takeRefused removes up to n of the oldest refused messages, for the method launch.
func (t *transfer) takeRefused(n int) []*message {
	n = min(n, len(t.refused))
	batch := t.refused[:n:n]
	t.refused = t.refused[n:]
	return batch
}

// receive counts new messages of the consumer, for the method launch.
func (t *transfer) receive(batch []*message) {
	t.intake.unacked += len(batch)
	t.trial.receive(batch[0])
}

// launch puts the first messages of a batch into the flight, and returns them for publishing. It sets the
// others aside, or keeps them in t.refused. It cuts the batch before the first doubtful message. If that
// message is the first, and the flight is empty, it goes alone, as a probe.
func (t *transfer) launch(batch []*message, to messageCheck) []*message {
	batch = slices.DeleteFunc(batch, func(m *message) bool { return t.divert(m, to) })
	doubtful := slices.IndexFunc(batch, to.mayRefuse)
	isProbe := doubtful == 0 && len(t.flight.messages) == 0
	if doubtful >= 0 {
		end := doubtful
		if isProbe {
			end = 1
		}
		t.refused = slices.Concat(batch[end:], t.refused)
		batch = batch[:end]
	}
	if len(batch) == 0 {
		return nil
	}
	t.flight.messages = append(t.flight.messages, batch...)
	t.flight.last = batch[len(batch)-1]
	switch {
	case isProbe:
		t.flight.isolation = probing
	case len(t.flight.messages) == 1:
		t.flight.isolation = alone
	default:
		t.flight.isolation = withOthers
	}
	return batch
}

// confirm settles the n oldest messages in flight. REQUIRES: the destination has stored them, and n > 0.
func (t *transfer) confirm(n int, now time.Time) {
	for _, m := range t.flight.messages[:n] {
		t.settle(m, true)
	}
	clear(t.flight.messages[:n])
	t.flight.messages = t.flight.messages[n:]
	if t.window.isPausing() {
		t.showWaiting(t.aside.reason) // This replaces the status of a full queue; "" clears it.
	}
	t.window.grow(n, min(t.rules.prefetch, maxWindow), now)
}

// sortFlight empties the flight. It settles the messages that the destination has confirmed and not
// returned, and puts the others in front of those that were refused earlier. The argument isConfirmed has
// one entry for each message in flight.
func (t *transfer) sortFlight(isConfirmed []bool) {
	var refused []*message
	for i, m := range t.flight.messages {
		if isConfirmed[i] && !m.returned {
			t.settle(m, false)
		} else {
			refused = append(refused, m)
		}
	}
	t.flight.messages = nil
	t.refused = append(refused, t.refused...)
}

// settle prepares the ack of a message. isOldest says that no older message is in flight or refused.
// Only then may the ack cover all older messages, and only if none of those is set aside.
func (t *transfer) settle(m *message, isOldest bool) {
	t.acks.add(m.tag, isOldest && t.aside.count == 0)
	m.settled = true
	if m.isAside {
		t.settleAside(m)
	}
	t.release(m)
	if !m.dropped { // A message that Pump.Rewrite has dropped gets its ack, but proves nothing.
		t.trial.proven = true
		t.effects.passed++
	}
}

func (a *acks) add(tag uint64, multiple bool) {
	a.covered++
	if last := len(a.prepared) - 1; multiple && last >= 0 && a.prepared[last].multiple {
		a.prepared[last].tag = tag
		return
	}
	a.prepared = append(a.prepared, ack{tag, multiple})
}

// backOff follows sortFlight after a nack or a return. It sets aside the messages that an exchange has
// returned, for the given reason. It returns the pause before the other refused messages are published again.
func (t *transfer) backOff(reason string, now time.Time) time.Duration {
	t.setReturnedAside(reason)
	if !slices.ContainsFunc(t.refused, (*message).wasPublished) {
		return 0
	}
	full := Refusal +
		t.advice("the link passes nothing until that queue takes messages: consume from it, or raise its limit")
	t.showWaiting(cmp.Or(reason, full) + t.refused[0].risk())
	return t.window.backOff(now)
}

// changeDestination starts slowly on a new connection. REQUIRES: the flight is empty.
func (t *transfer) changeDestination() {
	t.flight = flight{}
	t.window.size = 1
}

// wakeAt returns when the method tick next has work, or the zero time.
func (t *transfer) wakeAt() time.Time {
	at := t.aside.retryAt
	if t.intake.state == withholding && (at.IsZero() || t.intake.cancelAt.Before(at)) {
		return t.intake.cancelAt
	}
	return at
}

// tick does the work that is due. The driver calls it before each step.
func (t *transfer) tick(now time.Time) {
	t.cancelIfQuiet(now)
	t.retryRoutes(now)
}

// releaseWaiting gives up the messages that have not passed. They stay unacked, so the source requeues them.
func (t *transfer) releaseWaiting() {
	t.effects.released = append(t.effects.released, t.refused...)
	for _, waiting := range t.aside.unrouted {
		t.effects.released = append(t.effects.released, waiting...)
	}
}

func (t *transfer) release(m *message) { t.effects.released = append(t.effects.released, m) }

func (t *transfer) notify(n notice) { t.effects.notices = append(t.effects.notices, n) }

func (t *transfer) showWaiting(reason string) { t.notify(notice{kind: noticeWaiting, reason: reason}) }

// showState shows whether the link is down or running. REQUIRES: both ends are connected.
func (t *transfer) showState() {
	switch {
	case t.aside.denied > 0:
		t.notify(notice{kind: noticeDown, err: t.aside.denial})
	case t.trial.isStalled:
		t.notify(notice{kind: noticeDown, err: stallError(t.aside.reason)})
	default:
		t.notify(notice{kind: noticeRunning})
		if t.aside.reason != "" {
			t.showWaiting(t.aside.reason)
		}
	}
}
