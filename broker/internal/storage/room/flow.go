package room

import (
	"math"

	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// flow records the messages that one source has passed on its allowance, during one alarm.
type flow struct {
	targets map[Source]*target
	// unconsumed is the used part of the allowance, in bytes. Invariant: it is the sum over the targets.
	unconsumed int
	// lacks is why a message of the source was last refused, and refusedAt is the number of the gate's round then.
	lacks     figures.Shortage
	refusedAt int
	waiting   []func() // see Gate.AfterRoom
	// underway counts the messages of Gate.Underway that have not arrived. The counts of round exactFrom and later
	// include all that have arrived.
	underway, exactFrom int
}

// target records the messages that a flow has passed to one queue.
type target struct {
	messages, bytes int
	unconsumed      int // in bytes
	lowest          int // the least length that a count has found
}

// uncounted is target.lowest before the first count. No message passes until then.
const uncounted = math.MaxInt

// addTargets records a message's targets, and reports whether all of them have been counted.
func (f *flow) addTargets(m *Message) (areCounted bool) {
	areCounted = true
	for _, q := range m.To {
		key := Source{q.Group, q.ID}
		if f.targets[key] == nil {
			f.targets[key] = &target{lowest: uncounted}
		}
		areCounted = areCounted && f.targets[key].lowest != uncounted
	}
	return areCounted
}

// pass takes a message from the allowance, and returns its bytes. The targets share them equally.
// REQUIRES: addTargets has got the message.
func (f *flow) pass(m *Message) (bytes int) {
	share := m.bytes() / len(m.To)
	for _, q := range m.To {
		t := f.targets[Source{q.Group, q.ID}]
		t.messages++
		t.bytes += share
		t.unconsumed += share
		bytes += share
	}
	f.unconsumed += bytes
	return bytes
}

// counted takes a target's number of messages, and returns by how many bytes the used allowance has grown.
//
// Only the queue's growth counts as unconsumed. So it doesn't matter which messages have left, or why: a consumer, a
// length limit or a TTL may have removed them, or the queue may have refused them. A count can miss messages that are
// on their way. The next count then takes their allowance again.
func (f *flow) counted(t *target, length int) (growth int) {
	t.lowest = min(t.lowest, length)
	growth = min(length-t.lowest, t.messages)*(t.bytes/max(t.messages, 1)) - t.unconsumed
	t.unconsumed += growth
	f.unconsumed += growth
	return growth
}
