package gateway

import (
	"slices"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// call is a pending request to the leader. It survives changes of leader, and moves of its queue.
type call struct {
	request groupmsg.Body
	subject groupmsg.Subject // of the request
	// answer gets the Client whose group has answered. The reply is nil if the broker stops.
	answer func(*Client, *groupmsg.Reply)
	queue  entry.QueueID // the queue that the call follows to other groups, or 0

	// Each Client that sends the call sets these two.
	number  uint64
	witness groupmsg.Witness

	answeredIn uint32 // the epoch of Config.Pause in which the reply arrived

	at        atomic.Pointer[Client] // the last Client that has sent the call
	withdrawn atomic.Bool            // the caller has stopped waiting
}

func newCall(request groupmsg.Body, answer func(*Client, *groupmsg.Reply)) *call {
	return &call{request: request, subject: groupmsg.SubjectOf(request), answer: answer}
}

func (w *call) message() groupmsg.Message {
	return groupmsg.Message{Call: w.number, Witness: w.witness, Body: w.request}
}

// is reports whether a call's request has the type T.
func is[T groupmsg.Body](w *call) bool {
	_, yes := w.request.(T)
	return yes
}

// mayLast reports whether the call waits for something else than the group, such as a consumer or another queue. A
// move doesn't wait for such a call, but repeats it in the new group.
func (w *call) mayLast() bool {
	return is[groupmsg.DeadLetter](w) || is[groupmsg.AwaitDeadLetters](w) || is[groupmsg.AwaitDemand](w)
}

// channelID returns the channel that the call refers to, or 0 if there is none.
func (w *call) channelID() queue.ChannelID { return w.subject.Channel }

// callTable owns the calls that have no answer yet, by number. Client.mu guards it.
type callTable struct {
	// The embedded table has the map "all", and the method keysOf, which lists the numbers of one channel's calls.
	table[uint64, *call]
	order []uint64 // call numbers in order; may include answered calls
	last  uint64   // the number of the latest call
}

// add numbers a call, and keeps it.
func (t *callTable) add(w *call) {
	t.last++
	w.number = t.last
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

// attachCalls returns the numbers of the Attach calls, by their consumers.
func (t *callTable) attachCalls() map[queue.ConsumerID]uint64 {
	numbers := make(map[queue.ConsumerID]uint64)
	for n, w := range t.all {
		if is[groupmsg.Attach](w) {
			numbers[w.subject.Consumer] = n
		}
	}
	return numbers
}

// toRepeat returns the calls that a resuming session sends again, oldest first.
func (t *callTable) toRepeat() (rejections, others []*call) {
	t.compact()
	for _, n := range t.order {
		switch w := t.all[n]; w.request.(type) {
		case groupmsg.Attach: // channelReport.sendConsumers repeats it.
		case groupmsg.DeadLetter:
			rejections = append(rejections, w)
		default:
			others = append(others, w)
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

// takeAttach removes and returns a consumer's pending Attach call, if it has one. The consumer may be nil.
func (t *callTable) takeAttach(f *consumer) []*call {
	if f == nil {
		return nil
	}
	for _, n := range t.keysOf(f.Channel) {
		if w := t.all[n]; is[groupmsg.Attach](w) && w.subject.Consumer == f.ID {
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
		if is[groupmsg.Get](w) || is[groupmsg.Attach](w) {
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
		if m, isRejection := t.all[n].request.(groupmsg.DeadLetter); isRejection {
			if rejected == nil {
				rejected = make(map[entry.QueueID][]entry.Range)
			}
			rejected[m.Queue] = append(rejected[m.Queue], m.Messages...)
		}
	}
	return rejected
}
