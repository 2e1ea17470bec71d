package tracing

import (
	"cmp"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/traces"
)

// Steps reach the stream in any order, and the brokers' clocks differ. Sorted by time, a story could show an ack before
// its publish. So the order comes from the meaning of the steps:
//
//  1. The steps of one message in one queue form a hop: see hops.go.
//  2. Each publish begins a path. The publish names its queues, and the path gets one hop in each of them.
//  3. If a hop ends with a dead letter or a move, the path continues in the target queues.
//  4. Hops may be left over, because the trace lacks their publish. They begin paths of their own.
//
// For example, a message expires in the queue A, and is then consumed from the queue B. The stream may have its steps
// in this order:
//
//	position   step          Queue   Number   Queues
//	1          ack           B       9
//	2          publish                        A
//	3          dead letter   A       4        B
//	4          delivery      B       9
//
// Queue and Number say where a step has happened, and Queues lists the targets of a publish, a dead letter or a move.
// Step 3 forms the hop in A, and steps 1 and 4 form the hop in B. The publish leads to A, and the dead letter to B. So
// the path is 2, 3, 4, 1.

// path holds the steps of one message, in causal order.
type path struct {
	bundle   *bundle // all steps that the search has found with the message's fingerprint
	steps    []*record
	open     []string // the queues that the message has entered, but not left
	doubtful []string // the queues that may have stored it, although its publish has failed
	hasEqual bool     // other messages have the same fingerprint, so their steps may be mixed up
	match    uint64   // the position of its newest step that the query matches
}

// assembler holds the hops that belong to no path yet, in the order of their first steps in the trace's stream.
type assembler struct{ hops []*hop }

// assemblePaths returns one path for each message of a bundle. A bundle holds the steps with one fingerprint, so it
// can cover several equal messages, for example after a publisher's retry. The three main loops do this:
//
//  1. The first sorts the steps. A step in a queue joins its hop, a publish begins a path, and the refusal of a publish
//     becomes the second step of that publish's path.
//  2. The second lets each path take its hops.
//  3. The third finds a path for the hops that remain.
func assemblePaths(b *bundle) (paths []*path) {
	var asm assembler
	for _, r := range b.steps {
		if r.Queue != "" { // Only a publish and its refusal have no queue.
			asm.add(r)
		} else if p := pathRefusedBy(r, paths); p != nil {
			p.steps = append(p.steps, r)
		} else {
			paths = append(paths, &path{bundle: b, steps: []*record{r}})
		}
	}
	// If a publish was refused and then repeated, a hop most likely belongs to the repeat. So the accepted publishes,
	// which have one step so far, take their hops before the refused ones, which have two.
	base.SortStable(paths, func(a, b *path) int { return cmp.Compare(len(a.steps), len(b.steps)) })
	for _, p := range paths {
		isRefused := len(p.steps) > 1
		asm.enter(p, p.steps[0].Queues)
		if isRefused {
			p.markDoubtfulQueues()
		}
	}
	// The remaining hops belong to no publish that was found. Each call of enter takes at least one, so the loop ends.
	for len(asm.hops) > 0 {
		// If a recent-history exchange has kept the message, the hop probably came from there, and joins that path.
		if i := slices.IndexFunc(paths, (*path).isInHistory); i >= 0 {
			asm.enter(paths[i], []string{asm.firstQueue()})
			continue
		}
		p := &path{bundle: b}
		asm.enter(p, []string{asm.firstQueue()})
		paths = append(paths, p)
	}
	for _, p := range paths {
		p.hasEqual = len(paths) > 1
	}
	return paths
}

// isInHistory reports whether a recent-history exchange has kept the message. Such an exchange also passes it to
// queues that are bound later, which the publish doesn't name.
func (p *path) isInHistory() bool { return p.steps[0].Reason == traces.InHistory }

// markDoubtfulQueues corrects the path of a refused publish, whose steps[0] is the publish, and steps[1] the refusal.
// The method enter has listed each target without a hop as open, as if that queue had stored the message. After a
// refusal, that needs evidence. So each open queue is checked:
//
//	a step after the publish names the queue   it stays open
//	none does, after a rollback                it has stored nothing, and leaves the list
//	none does, after another refusal           it may have stored the message, and moves to p.doubtful
func (p *path) markDoubtfulQueues() {
	p.open = slices.DeleteFunc(p.open, func(queue string) bool {
		hasStep := slices.ContainsFunc(p.steps[1:], func(r *record) bool { return r.Queue == queue || slices.Contains(r.Queues, queue) })
		if !hasStep && p.steps[1].Reason != traces.RolledBack {
			p.doubtful = append(p.doubtful, queue)
		}
		return !hasStep
	})
}

// refuses reports whether the step can be the refusal of the given publish.
func (r *record) refuses(publish *record) bool {
	return r.Kind == traces.Refused && r.Queue == "" && publish.Kind == traces.Published && publish.Connection == r.Connection
}

// pathRefusedBy returns the path whose publish the step refuses, or nil.
func pathRefusedBy(r *record, paths []*path) *path {
	for _, p := range slices.Backward(paths) {
		if len(p.steps) == 1 && r.refuses(p.steps[0]) {
			return p
		}
	}
	return nil
}

// add puts a step into its hop. A queue numbers the messages that it stores, so the queue's name and that number
// identify the hop. If the queue has not stored the message, the step has no number, and gets a hop of its own.
func (asm *assembler) add(r *record) {
	i := slices.IndexFunc(asm.hops, func(h *hop) bool { return h.queue == r.Queue && h.number == r.Number && h.wasStored() })
	if i < 0 || !r.wasStored() {
		i = len(asm.hops)
		asm.hops = append(asm.hops, &hop{queue: r.Queue, number: r.Number})
	}
	asm.hops[i].steps = append(asm.hops[i].steps, r)
}

// firstQueue guesses where a path without a publish begins. It looks for a hop to which no dead letter or move
// leads. For example, with hops in A and B, and a dead letter from A to B, it returns A. If B also dead-letters to
// A, there is no such hop, and it returns the queue of the oldest hop.
func (asm *assembler) firstQueue() string {
	// For each queue: its hops, minus the dead letters and moves into it.
	unexplained := map[string]int{}
	for _, h := range asm.hops {
		unexplained[h.queue]++
		for _, r := range h.steps {
			for _, queue := range r.Queues {
				unexplained[queue]--
			}
		}
	}
	i := slices.IndexFunc(asm.hops, func(h *hop) bool { return unexplained[h.queue] > 0 })
	return asm.hops[max(i, 0)].queue
}

// take removes and returns the earliest hop in a queue, or nil.
func (asm *assembler) take(queue string) (first *hop) {
	for _, h := range asm.hops {
		if h.queue == queue && (first == nil || h.precedes(first)) {
			first = h
		}
	}
	asm.hops = slices.DeleteFunc(asm.hops, func(h *hop) bool { return h == first })
	return first
}

// enter extends a path by one hop in each of the queues, and then follows the dead letters and moves of those hops.
//
// It takes the hops of all queues before it follows any. Suppose that a publish goes to A and B, and A dead-letters to
// B. Then B has two hops, and the earlier one must go to the publish.
func (asm *assembler) enter(p *path, queues []string) {
	hops := make([]*hop, len(queues))
	for i, queue := range queues {
		hops[i] = asm.take(queue)
	}
	for i, h := range hops {
		// The message was routed to this queue, but may have no step there yet.
		if h == nil {
			p.open = append(p.open, queues[i])
			continue
		}
		p.steps = append(p.steps, h.inOrder()...)
		switch last := p.steps[len(p.steps)-1]; {
		case len(last.Queues) > 0:
			asm.enter(p, last.Queues)
		// A move that release 0.5.0 has recorded names no target queue, so guess the target.
		case last.Reason == traces.Moved && len(asm.hops) > 0:
			asm.enter(p, []string{asm.firstQueue()})
		// No consumer has acked the message, and the queue has not removed it.
		case !last.isDone() && !last.isRemoval():
			p.open = append(p.open, h.queue)
		}
	}
}
