package gateway

import (
	"cmp"
	"slices"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// call is a pending request to the leader. It survives changes of leader, and moves of its queue.
type call struct {
	message Message
	// answer gets the Client whose group has answered. The message is nil if the broker stops.
	answer func(*Client, *Message)
	queue  entry.QueueID // the queue that the call follows to other groups, or 0

	at        atomic.Pointer[Client] // the last Client that has sent the call
	withdrawn atomic.Bool            // the caller has stopped waiting
}

// mayLast reports whether the call waits for something else than the group, such as a consumer or another queue. A
// move doesn't wait for such a call, but repeats it in the new group.
func (w *call) mayLast() bool {
	k := w.message.Kind
	return k == MsgDeadLetter || k == MsgAwaitDeadLetters || k == MsgDemand
}

// channelID returns the channel that the call refers to, or 0 if there is none.
func (w *call) channelID() queue.ChannelID {
	// A MsgAttach names its channel in the field Consumer. Other calls use the field Channel.
	return cmp.Or(w.message.Channel, w.message.Consumer.Channel)
}

// callTable owns the calls that have no answer yet, by number. Client.mu guards it.
type callTable struct {
	// The embedded table has the map "all", and the method keysOf, which lists the numbers of one channel's calls.
	table[uint64, *call]
	order []uint64 // call numbers in order; may include answered calls
	last  uint64   // the number of the latest call
}

// add numbers a call in its message, and keeps it.
func (t *callTable) add(w *call) {
	t.last++
	w.message.Call = t.last
	t.put(t.last, w)
	t.order = append(t.order, t.last)
	// Compact only when most of the listed calls are answered, so that the average cost of a call stays constant.
	if len(t.order) > 2*len(t.all)+64 {
		t.compact()
	}
}

// compact removes the answered calls from t.order.
func (t *callTable) compact() {
	t.order = slices.DeleteFunc(t.order, func(n uint64) bool { return t.all[n] == nil })
}

// attachCalls returns the numbers of the MsgAttach calls, by their consumers.
func (t *callTable) attachCalls() map[queue.ConsumerID]uint64 {
	numbers := make(map[queue.ConsumerID]uint64)
	for n, w := range t.all {
		if w.message.Kind == MsgAttach {
			numbers[w.message.Consumer.ID] = n
		}
	}
	return numbers
}

// toRepeat returns copies of the calls that a resuming session sends again, oldest first.
func (t *callTable) toRepeat() (rejections, others []*Message) {
	t.compact()
	for _, n := range t.order {
		switch m := t.all[n].message; m.Kind {
		case MsgAttach: // channelReport.sendConsumers repeats it.
		case MsgDeadLetter:
			rejections = append(rejections, &m)
		default:
			others = append(others, &m)
		}
	}
	return rejections, others
}

// takeAll removes and returns all calls. Their numbers are not used again.
func (t *callTable) takeAll() map[uint64]*call {
	all := t.all
	*t = callTable{last: t.last}
	return all
}

// takeOf removes and returns the calls that follow a queue, oldest first.
func (t *callTable) takeOf(q entry.QueueID) (calls []*call) {
	for _, n := range t.order {
		if w := t.all[n]; w != nil && w.queue == q {
			t.remove(n)
			calls = append(calls, w)
		}
	}
	return calls
}

// takeAttach removes and returns a consumer's pending MsgAttach call, if it has one. The consumer may be nil.
func (t *callTable) takeAttach(f *consumer) []*call {
	if f == nil {
		return nil
	}
	for _, n := range t.keysOf(f.Channel) {
		if w := t.all[n]; w.message.Kind == MsgAttach && w.message.Consumer.ID == f.ID {
			t.remove(n)
			return []*call{w}
		}
	}
	return nil
}

// withdraw removes a closed channel's pending basic.get and basic.consume calls. Otherwise a
// later leader would deliver to a channel that no longer exists.
func (t *callTable) withdraw(id queue.ChannelID) (calls []*call) {
	for _, n := range t.keysOf(id) {
		w := t.all[n]
		if w.message.Kind == MsgGet || w.message.Kind == MsgAttach {
			t.remove(n)
			calls = append(calls, w)
		}
	}
	return calls
}

// rejected returns a channel's rejected messages that are not dead-lettered yet.
func (t *callTable) rejected(id queue.ChannelID) map[entry.QueueID][]entry.Range {
	var rejected map[entry.QueueID][]entry.Range
	for _, n := range t.keysOf(id) {
		if m := &t.all[n].message; m.Kind == MsgDeadLetter {
			if rejected == nil {
				rejected = make(map[entry.QueueID][]entry.Range)
			}
			rejected[m.Queue] = append(rejected[m.Queue], m.Ranges...)
		}
	}
	return rejected
}
