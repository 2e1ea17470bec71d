package pumps

import (
	"fmt"
	"slices"
	"time"
)

// A message that the destination can't take must neither be lost nor stop the other messages. So a pump
// sets the message aside, and leaves it unacked at the source. Rejecting the message would lose it unless
// the source dead-letters it. Reconnecting would count against the delivery limit of every prefetched message.

// retryPerRoute is added to the pause between retries, once for each route that leads to no queue.
// This keeps the retry traffic low even if there are many such routes.
const retryPerRoute = 50 * time.Millisecond

// route is the address of a publish. If anyKey is set, it stands for all addresses with its exchange.
type route struct {
	exchange, key string
	anyKey        bool
}

func (m *message) keyRoute() route      { return route{exchange: m.out.Exchange, key: m.out.Key} }
func (m *message) exchangeRoute() route { return route{exchange: m.out.Exchange, anyKey: true} }

// aside holds the messages that a transfer has set aside.
type aside struct {
	count  int    // the number of messages that were set aside and are not settled
	reason string // why the first of them was set aside, unless it was denied; "" if count is 0
	denied int    // how many of them have message.denied
	denial error  // the destination's latest reason for that
	// unrouted holds the messages of each route that leads to no queue, oldest first. The pump retries only
	// the oldest, and the others wait behind it. So the messages of one route stay in order.
	unrouted map[route][]*message
	due      []*message // the oldest message of each route, unless its retry has begun
	retryAt  time.Time  // when those retries begin; zero until the next tick
}

func (t *transfer) setAside(m *message, reason string) {
	if !m.isAside {
		m.isAside = true
		t.aside.count++
	}
	if t.aside.reason == "" && reason != "" {
		t.aside.reason = "messages stay unacked at the source: " + reason + m.risk()
		t.showWaiting(t.aside.reason)
	}
}

// advice returns a remedy to append to a reason. Only shovels and federation links, which are cautious, give one.
func (t *transfer) advice(remedy string) string {
	if !t.rules.cautious {
		return ""
	}
	return "; " + remedy
}

// divert sets a message aside if it must not be published now, and reports whether it did.
func (t *transfer) divert(m *message, to messageCheck) bool {
	if m.unfit == "" && !m.dropped {
		m.unfit = to.unfit(m)
	}
	if m.unfit != "" {
		t.setAside(m, m.unfit+t.advice("if it is too large, raise the destination's limit, and restart the link"))
		t.releaseRoutes(m)
		t.release(m) // Only the next attempt tries this message again.
		return true
	}
	if len(t.aside.unrouted) == 0 || m.dropped {
		return false
	}
	for _, r := range []route{m.exchangeRoute(), m.keyRoute()} {
		if waiting := t.aside.unrouted[r]; len(waiting) > 0 && waiting[0] != m {
			t.awaitRoute(m, r, "")
			return true
		}
	}
	return false
}

// awaitRoute sets a message aside until a route leads to a queue.
func (t *transfer) awaitRoute(m *message, r route, reason string) {
	t.setAside(m, reason)
	if !r.anyKey {
		t.releaseRoute(m, m.exchangeRoute()) // The other keys may work.
	}
	m.forgetAnswer()
	a := &t.aside
	if waiting := a.unrouted[r]; len(waiting) == 0 || waiting[0] != m {
		a.unrouted[r] = append(waiting, m)
	}
	if a.unrouted[r][0] == m {
		a.due = append(a.due, m)
	}
}

// setReturnedAside takes the messages that an exchange has returned out of t.refused.
func (t *transfer) setReturnedAside(reason string) {
	var returned []*message
	t.refused = slices.DeleteFunc(t.refused, func(m *message) bool {
		if m.wasPublished() {
			t.endDenial(m)
		}
		unrouted := m.returned && m.out.Exchange != ""
		if unrouted {
			returned = append(returned, m)
		}
		return unrouted
	})
	for _, m := range returned {
		t.awaitRoute(m, m.keyRoute(), reason)
	}
}

// retryRoutes starts the timer of the messages in aside.due, and lets them be published once it has run out.
func (t *transfer) retryRoutes(now time.Time) {
	a := &t.aside
	switch {
	case len(a.due) == 0:
	case a.retryAt.IsZero():
		a.retryAt = now.Add(refusalBackoff.Max + time.Duration(len(a.unrouted))*retryPerRoute)
	case !now.Before(a.retryAt):
		t.refused = append(t.refused, a.due...)
		a.due = nil
		a.retryAt = time.Time{}
	}
}

// releaseRoutes unblocks the messages that are waiting behind m.
func (t *transfer) releaseRoutes(m *message) {
	t.releaseRoute(m, m.exchangeRoute())
	t.releaseRoute(m, m.keyRoute())
	t.endDenial(m)
}

func (t *transfer) releaseRoute(m *message, r route) {
	if waiting := t.aside.unrouted[r]; len(waiting) > 0 && waiting[0] == m {
		delete(t.aside.unrouted, r)
		t.refused = slices.Concat(waiting[1:], t.refused)
	}
}

// settleAside records that the destination has stored a message that was set aside.
func (t *transfer) settleAside(m *message) {
	t.releaseRoutes(m)
	t.aside.count--
	if t.aside.count == 0 {
		t.aside.reason = ""
		t.showWaiting("")
	}
}

// blame returns the message that has made the destination close its channel, or nil if that is unknown.
// REQUIRES: sortFlight has run.
func (t *transfer) blame() *message {
	m := t.flight.last
	if t.flight.isolation == withOthers || len(t.refused) == 0 || t.refused[0] != m {
		return nil
	}
	m.confirm = nil // The destination has not stored this message, so the next publish is no repeat.
	return m
}

// giveUp makes launch set the blamed message aside, for the rest of the attempt.
func (t *transfer) giveUp(m *message, reason string) {
	m.unfit = reason
	t.window.endSingleFile()
}

// deny sets the blamed message aside, and shows the link as down until the destination accepts the route.
func (t *transfer) deny(m *message, r route, cause error) {
	t.refused = t.refused[1:]
	t.window.endSingleFile()
	t.awaitRoute(m, r, "")
	t.aside.denial = fmt.Errorf("%w%s", cause, m.risk())
	if !m.denied {
		m.denied = true
		t.aside.denied++
	}
	t.showState()
}

func (t *transfer) endDenial(m *message) {
	if m.denied {
		m.denied = false
		t.aside.denied--
		t.showState()
	}
}
