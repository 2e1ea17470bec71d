package testcluster

import (
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/systemtest"
)

// All other tests here rely on the ledger, so it must detect every kind of violation.
func TestLedgerDetectsViolations(t *testing.T) {
	publish := func(l *Ledger, n int) []message {
		p, at := l.publisher(), l.connected(0)
		var messages []message
		for range n {
			messages = append(messages, l.publish(p, at))
		}
		return messages
	}
	body := func(m message) []byte { return m.encode(100) }
	// While a broker is paused, another broker's client gets one message from before the pause and a newer one.
	pause := func(l *Ledger) (paused int32, before, during message) {
		paused, before = l.connected(1), publish(l, 1)[0]
		l.faulted(1)
		l.standsStill(1)
		l.timeline.start = l.timeline.start.Add(-time.Second)
		during = publish(l, 1)[0]
		for _, m := range []message{before, during} {
			l.confirm(m, true)
			l.deliver(l.connected(2), body(m), true)
		}
		l.timeline.start = l.timeline.start.Add(-time.Second)
		l.goesOn(1)
		l.healed(1)
		return paused, before, during
	}
	cases := []struct {
		name string
		play func(*Ledger)
		want Counts // Only the counts of violations and the field Returned are compared.
	}{
		{"every message is confirmed and delivered once", func(l *Ledger) {
			for _, m := range publish(l, 3) {
				l.confirm(m, true)
				l.deliver(l.connected(1), body(m), false)
			}
		}, Counts{}},
		{"a confirmed message is never delivered", func(l *Ledger) { l.confirm(publish(l, 1)[0], true) }, Counts{Lost: 1}},
		{"a message is neither confirmed nor delivered", func(l *Ledger) { publish(l, 1) }, Counts{Unconfirmed: 1}},
		{"a message is nacked", func(l *Ledger) { l.confirm(publish(l, 1)[0], false) }, Counts{NackedLiving: 1}},
		{"a message is nacked by an unhealthy broker", func(l *Ledger) {
			m := publish(l, 1)[0]
			l.faulted(0)
			l.confirm(m, false)
		}, Counts{}},
		{"a message is delivered twice", func(l *Ledger) {
			m := publish(l, 1)[0]
			l.confirm(m, true)
			l.deliver(l.connected(1), body(m), false)
			l.deliver(l.connected(2), body(m), true)
		}, Counts{Duplicated: 1}},
		{"a message is redelivered after its consumer's broker died", func(l *Ledger) {
			m := publish(l, 1)[0]
			l.confirm(m, true)
			l.deliver(l.connected(1), body(m), false)
			l.faulted(1)
			l.deliver(l.connected(2), body(m), true)
		}, Counts{Returned: 1}},
		{"a message is redelivered after an unrelated broker died", func(l *Ledger) {
			m := publish(l, 1)[0]
			l.confirm(m, true)
			l.deliver(l.connected(1), body(m), false)
			l.faulted(0)
			l.deliver(l.connected(2), body(m), true)
		}, Counts{Duplicated: 1}},
		{"a resumed broker finishes a write that it had begun", func(l *Ledger) {
			paused, before, _ := pause(l)
			l.deliver(paused, body(before), false)
		}, Counts{Returned: 1}},
		{"a resumed broker delivers a message that another client already got", func(l *Ledger) {
			paused, _, during := pause(l)
			l.deliver(paused, body(during), false)
		}, Counts{Duplicated: 1}},
		{"a resumed broker delivers a new message, and then a stale one", func(l *Ledger) {
			paused, before, _ := pause(l)
			after := publish(l, 1)[0]
			l.confirm(after, true)
			l.deliver(paused, body(after), false)
			l.deliver(paused, body(before), false)
		}, Counts{Duplicated: 1}},
		{"messages are delivered in the wrong order", func(l *Ledger) {
			m, c := publish(l, 2), l.connected(1)
			for i := range m {
				l.confirm(m[i], true)
				l.deliver(c, body(m[1-i]), false)
			}
		}, Counts{Reordered: 1}},
		{"a message comes back after a crash, although its ack was synced", func(l *Ledger) {
			m := publish(l, 1)[0]
			l.confirm(m, true)
			l.synced([]message{l.deliver(l.connected(0), body(m), false)})
			l.faulted(0)
			l.deliver(l.connected(0), body(m), true)
		}, Counts{Resurrected: 1}},
		{"the only consumer gets redeliveries in the wrong order after a crash", func(l *Ledger) {
			m, c := publish(l, 2), l.connected(0)
			l.mu.oneConsumer = true
			l.faulted(0)
			for i := range m {
				l.confirm(m[i], true)
				l.deliver(c, body(m[1-i]), true)
			}
		}, Counts{Reordered: 1}},
		{"a second copy of the data lacks a message", func(l *Ledger) {
			m := publish(l, 1)[0]
			l.confirm(m, true)
			l.deliver(l.connected(0), body(m), false)
			l.forgetDeliveries()
		}, Counts{Lost: 1}},
		{"a body is damaged", func(l *Ledger) {
			b := body(publish(l, 1)[0])
			b[50]++
			l.deliver(l.connected(1), b, false)
		}, Counts{Damaged: 1, Unconfirmed: 1}},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			l := newLedger(newTimeline(nil), 3)
			c.play(l)
			got, problems := l.Judge()
			only := Counts{
				Lost: got.Lost, Duplicated: got.Duplicated, Reordered: got.Reordered, Damaged: got.Damaged,
				NackedLiving: got.NackedLiving, Unconfirmed: got.Unconfirmed, Returned: got.Returned, Resurrected: got.Resurrected,
			}
			if only != c.want {
				t.Errorf("the ledger counted %v, want the violations of %v", got, c.want)
			}
			if (c.want.bad() > 0) != (len(problems) > 0) || (c.want.bad() > 0) != strings.Contains(got.String(), systemtest.BrokenPromise) {
				t.Errorf("want problems and the mark of a broken promise if and only if there are violations, got: %s", strings.Join(problems, "\n"))
			}
		})
	}
}
