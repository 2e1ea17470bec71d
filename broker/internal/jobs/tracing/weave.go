package tracing

import (
	"cmp"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/traces"
)

// Steps reach the stream in any order, and each has the time of its own broker. So the order of a story comes from
// the meaning of its steps: a publish or a dead letter leads to a stay in each of its queues, and a stay consists of
// deliveries and an end. Times are compared only within one connection. Positions decide what remains open.

// way holds the steps of one message, in causal order.
type way struct {
	group    *group
	steps    []*record
	open     []string // the queues that the message has entered, but not left
	doubtful []string // the queues that may have stored it, although its publish has failed
	hasEqual bool     // the group has further messages
	match    uint64   // the position of its newest step that the query matches
}

// stay holds the steps of a message under one number in one queue.
type stay struct {
	queue  string
	number uint64
	steps  []*record
}

// weaver holds the stays that no way has taken yet, by their first positions.
type weaver struct{ stays []*stay }

// weave divides a group's steps among its messages.
func weave(g *group) (ways []*way) {
	var v weaver
	for _, r := range g.steps {
		if r.Queue != "" {
			v.add(r)
		} else if w := refusedBy(r, ways); w != nil {
			w.steps = append(w.steps, r)
		} else {
			ways = append(ways, &way{group: g, steps: []*record{r}})
		}
	}
	// Refused publishes come last, because a repeated publish is the likelier cause of a stay.
	base.SortStable(ways, func(a, b *way) int { return cmp.Compare(len(a.steps), len(b.steps)) })
	for _, w := range ways {
		isRefused := len(w.steps) > 1
		v.enter(w, w.steps[0].Queues)
		if isRefused {
			w.doubtRoute()
		}
	}
	for len(v.stays) > 0 { // The trace lacks the publishes of these messages.
		if i := slices.IndexFunc(ways, (*way).isInHistory); i >= 0 {
			v.enter(ways[i], []string{v.firstQueue()})
			continue
		}
		w := &way{group: g}
		v.enter(w, []string{v.firstQueue()})
		ways = append(ways, w)
	}
	for _, w := range ways {
		w.hasEqual = len(ways) > 1
	}
	return ways
}

// isInHistory reports whether queues that are bound later get the message too.
func (w *way) isInHistory() bool { return w.steps[0].Reason == traces.InHistory }

// doubtRoute follows a failed publish. It may still have reached those of its queues that have reported nothing.
func (w *way) doubtRoute() {
	w.open = slices.DeleteFunc(w.open, func(queue string) bool {
		hasStep := slices.ContainsFunc(w.steps[1:], func(r *record) bool { return r.Queue == queue || slices.Contains(r.Queues, queue) })
		if !hasStep && w.steps[1].Reason != traces.RolledBack {
			w.doubtful = append(w.doubtful, queue)
		}
		return !hasStep
	})
}

// refuses reports whether the step can be the failure of a publish. A viewer who sees that publish sees this step too.
func (r *record) refuses(publish *record) bool {
	return r.Kind == traces.Refused && r.Queue == "" && publish.Kind == traces.Published && publish.Connection == r.Connection
}

// refusedBy returns the way whose publish the step refuses, or nil.
func refusedBy(r *record, ways []*way) *way {
	for _, w := range slices.Backward(ways) {
		if len(w.steps) == 1 && r.refuses(w.steps[0]) {
			return w
		}
	}
	return nil
}

func (v *weaver) add(r *record) {
	i := slices.IndexFunc(v.stays, func(s *stay) bool { return s.queue == r.Queue && s.number == r.Number && s.steps[0].wasStored() })
	if i < 0 || !r.wasStored() {
		i = len(v.stays)
		v.stays = append(v.stays, &stay{queue: r.Queue, number: r.Number})
	}
	v.stays[i].steps = append(v.stays[i].steps, r)
}

// wasStored reports whether the step's queue has stored the message. A stream's first message has the number 0.
func (r *record) wasStored() bool { return r.Number != 0 || !r.isRemoval() }

// isRemoval reports whether the queue has ended the stay with this step.
func (r *record) isRemoval() bool {
	return r.Kind == traces.DeadLettered || r.Kind == traces.Discarded || r.Kind == traces.Refused || r.Kind == traces.WasMoved
}

// isDone reports whether the step ends the stay, with no further step of the queue.
func (r *record) isDone() bool {
	return r.Kind == traces.Acked || (r.Kind == traces.Withheld && r.Reason == "")
}

// firstQueue returns a queue to which no remaining stay leads. In a cycle, it returns that of the oldest stay.
func (v *weaver) firstQueue() string {
	unexplained := map[string]int{}
	for _, s := range v.stays {
		unexplained[s.queue]++
		for _, r := range s.steps {
			for _, queue := range r.Queues {
				unexplained[queue]--
			}
		}
	}
	i := slices.IndexFunc(v.stays, func(s *stay) bool { return unexplained[s.queue] > 0 })
	return v.stays[max(i, 0)].queue
}

// take removes the earliest stay in a queue, or returns nil.
func (v *weaver) take(queue string) (first *stay) {
	for _, s := range v.stays {
		if s.queue == queue && (first == nil || (s.steps[0].wasStored() && (s.number < first.number || !first.steps[0].wasStored()))) {
			first = s
		}
	}
	v.stays = slices.DeleteFunc(v.stays, func(s *stay) bool { return s == first })
	return first
}

// enter continues a way in each of the queues, and in those to which they pass the message.
func (v *weaver) enter(w *way, queues []string) {
	stays := make([]*stay, len(queues))
	for i, queue := range queues {
		stays[i] = v.take(queue)
	}
	for i, s := range stays {
		if s == nil {
			w.open = append(w.open, queues[i])
			continue
		}
		w.steps = append(w.steps, s.inOrder()...)
		switch last := w.steps[len(w.steps)-1]; {
		case len(last.Queues) > 0:
			v.enter(w, last.Queues)
		case last.Reason == traces.Moved && len(v.stays) > 0:
			v.enter(w, []string{v.firstQueue()})
		case !last.isDone() && !last.isRemoval():
			w.open = append(w.open, s.queue)
		}
	}
}

// attempt is a delivery with its outcome, or a single step.
type attempt []*record

func (t attempt) isOpen() bool { return len(t) == 1 && t[0].Kind == traces.Delivered }

// rank orders the attempts of a stay.
func (t attempt) rank() int {
	switch last := t[len(t)-1]; {
	case last.isRemoval():
		return 4
	case t[0].Kind == traces.Delivered && !t[0].Redelivered: // Even if it was acked, because a failure can lose an ack.
		return 0
	case last.Kind == traces.Acked || last.Kind == traces.Rejected || last.Kind == traces.Withheld:
		return 3
	case t.isOpen():
		return 2
	}
	return 1
}

func (s *stay) inOrder() []*record {
	base.SortStable(s.steps, func(a, b *record) int { return a.Time.Compare(b.Time) })
	var attempts []attempt
	for _, r := range s.steps {
		i := slices.IndexFunc(attempts, func(t attempt) bool { return t.isOpen() && t[0].Connection == r.Connection })
		if i >= 0 && r.Kind != traces.Delivered && !r.isRemoval() {
			attempts[i] = append(attempts[i], r)
		} else if r.Reason != traces.BrokerLost {
			attempts = append(attempts, attempt{r})
		}
	}
	byRank := func(a, b attempt) int { return cmp.Or(a.rank()-b.rank(), cmp.Compare(a[0].position, b[0].position)) }
	base.Sort(attempts, byRank)
	for _, r := range s.steps {
		if r.Reason != traces.BrokerLost { // That step names no connection.
			continue
		}
		if i := slices.IndexFunc(attempts, attempt.isOpen); i >= 0 {
			attempts[i] = append(attempts[i], r)
		} else {
			attempts = append(attempts, attempt{r})
		}
	}
	base.Sort(attempts, byRank)
	for i, t := range attempts {
		if t[len(t)-1].Kind == traces.Withheld { // The delivery has not left the broker.
			attempts[i] = t[len(t)-1:]
		}
	}
	return slices.Concat(attempts...)
}
