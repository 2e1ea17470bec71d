package links

import (
	"fmt"
	"slices"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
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
	due      []*message       // the oldest message of each route, unless its retry has begun
	retry    <-chan time.Time // nil if due is empty
}

func (t *transfer) setAside(m *message, reason string) {
	if !m.isAside {
		m.isAside = true
		t.aside.count++
	}
	if t.aside.reason == "" && reason != "" {
		t.aside.reason = "messages stay unacked at the source: " + reason + m.risk()
		t.attempt.waiting(t.aside.reason)
	}
}

// advice returns a remedy to append to a reason. Only shovels and federation links, which are cautious, give one.
func (p *Pump) advice(remedy string) string {
	if !p.cautious {
		return ""
	}
	return "; " + remedy
}

// divert sets a message aside if it must not be published now, and reports whether it did.
func (t *transfer) divert(m *message) bool {
	if m.unfit == "" && !m.dropped {
		m.unfit = t.to.unfit(m)
	}
	if m.unfit != "" {
		t.setAside(m, m.unfit+t.advice("if it is too large, raise the destination's limit, and restart the link"))
		t.releaseRoutes(m)
		t.from.release(m) // Only the next attempt tries this message again.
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
	m.confirm, m.returned = nil, false
	a := &t.aside
	if waiting := a.unrouted[r]; len(waiting) == 0 || waiting[0] != m {
		a.unrouted[r] = append(waiting, m)
	}
	if a.unrouted[r][0] != m {
		return
	}
	a.due = append(a.due, m)
	if a.retry == nil {
		a.retry = time.After(maxPause + time.Duration(len(a.unrouted))*retryPerRoute)
	}
}

// setReturnedAside takes the messages that an exchange has returned out of t.refused.
func (t *transfer) setReturnedAside(reason string) {
	var returned []*message
	t.refused = slices.DeleteFunc(t.refused, func(m *message) bool {
		if m.confirm != nil {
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

// awaitsRoutes reports whether the pump goes on retrying routes, although it has cancelled its consumer.
func (t *transfer) awaitsRoutes() bool {
	return t.cancelling && len(t.aside.unrouted) > 0 && (t.Until == nil || t.resume != nil)
}

func (t *transfer) retryRoutes() {
	t.refused = append(t.refused, t.aside.due...)
	t.aside.due, t.aside.retry = nil, nil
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
	if t.aside.count--; t.aside.count == 0 {
		t.aside.reason = ""
		t.attempt.waiting("")
	}
}

// reopen continues after the destination has closed the channel because of one message. The destination
// does not say which message, so the pump publishes one at a time until the refusal repeats.
func (t *transfer) reopen(refusal *amqp091.Error, cause error) error {
	_, _ = t.sortFlight() // The results are not needed: a returned message is republished, and then returned again.
	m := t.alone
	isKnown := len(t.refused) > 0 && t.refused[0] == m
	if isKnown {
		m.confirm = nil // The destination has not stored this message, so the next publish is no repeat.
	}
	adapted, err := t.to.reopen()
	switch {
	case adapted || err != nil:
	case !isKnown:
		t.window, t.lastRefusal = 1, time.Now()
	case refusal.Code == amqp091.PreconditionFailed:
		m.unfit, t.lastRefusal = "the destination refuses a message: "+refusal.Reason, time.Time{}
	default:
		r := m.exchangeRoute()
		if textTopicForbidden.isIn(refusal.Reason) {
			r = m.keyRoute()
		}
		t.refused, t.lastRefusal = t.refused[1:], time.Time{}
		t.awaitRoute(m, r, "")
		t.deny(m, cause)
	}
	return atDestination(err)
}

// deny marks the link as down, until the destination accepts the message's route.
func (t *transfer) deny(m *message, cause error) {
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
