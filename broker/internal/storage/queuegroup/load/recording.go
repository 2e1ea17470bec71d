package load

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

const (
	// A message takes one unit of work, and one more for each bytesPerUnit. Each of its queues takes queueWork to store
	// it, and again to deliver it.
	bytesPerUnit = 2 << 10
	queueWork    = 0.5
	// A queue belongs to a family if it shares at least this part of its messages. So a rare broadcast joins no busy queues.
	leastShared = 0.1
	// maxLinks bounds the pairs of queues that a recording remembers.
	maxLinks = 1 << 16
	// An idle queue is reported from these sizes on.
	notableBytes, notableStateBytes = 1 << 20, 64 << 10
)

// recording holds the counts of one measurement.
type recording struct {
	term   uint64
	began  time.Time
	worked time.Duration // raftgroup.Loop.Worked at the start

	queues map[entry.QueueID]*tally
	links  map[[2]entry.QueueID]bool // pairs that have got the same message
	batch  queue.Batch
	op     queue.Op
}

// tally holds the counts of one queue.
type tally struct {
	work              float64
	messages, shared  int
	bytes, stateBytes int64
	kin               *tally // a member of the family, nearer to its head; nil for the head
}

func newRecording() *recording {
	return &recording{queues: make(map[entry.QueueID]*tally), links: make(map[[2]entry.QueueID]bool)}
}

func (r *recording) of(q entry.QueueID) *tally {
	t := r.queues[q]
	if t == nil {
		t = new(tally)
		r.queues[q] = t
	}
	return t
}

// add counts an entry that the group has applied, and so can be decoded.
func (r *recording) add(payload []byte, settled []queue.Change) {
	_ = r.batch.Open(payload)
	for r.batch.NextSubmission() {
		for r.batch.NextOp(&r.op) {
			switch op := &r.op; op.Kind {
			case queue.Enqueue, queue.EnqueueExpiring:
				r.addMessage(op)
			case queue.Append, queue.AppendClaimed:
				r.of(op.Queue).work += 1 + float64(op.AppendedBytes())/bytesPerUnit
			}
		}
	}
	for _, change := range settled {
		r.of(change.Queue).work += queueWork * float64(entry.Count(change.Ranges))
	}
}

func (r *recording) addMessage(op *queue.Op) {
	queues := op.Queues()
	for i := range queues {
		t := r.of(op.QueueAt(i))
		t.work += queueWork + (1+float64(op.Size)/bytesPerUnit)/float64(queues)
		t.messages++
		if queues > 1 {
			t.shared++
		}
		if i > 0 && len(r.links) < maxLinks {
			r.links[[2]entry.QueueID{op.QueueAt(i - 1), op.QueueAt(i)}] = true
		}
	}
}

// addSizes adds the sizes of the queues that are busy or large.
func (r *recording) addSizes(state *queue.Machine) {
	for q := range state.UnsortedQueues() {
		info, _ := state.Queue(q)
		stream, _ := state.Streams().Info(q, "")
		bytes, stateBytes := int64(info.Bytes+info.DelayedBytes+stream.Bytes), queue.StateBytes(state, q)
		if r.queues[q] != nil || bytes >= notableBytes || stateBytes >= notableStateBytes {
			t := r.of(q)
			t.bytes, t.stateBytes = bytes, stateBytes
		}
	}
}

// families returns the families in the order of their first queues.
func (r *recording) families(seconds float64) []Family {
	for link := range r.links {
		a, b := r.queues[link[0]], r.queues[link[1]]
		if a.shares() && b.shares() && a.head() != b.head() {
			a.head().kin = b.head()
		}
	}
	var all []Family
	places := make(map[*tally]int) // by head: the index in all, plus 1
	for _, q := range slices.Sorted(maps.Keys(r.queues)) {
		t := r.queues[q]
		places[t.head()] = cmp.Or(places[t.head()], len(all)+1)
		if places[t.head()] > len(all) {
			all = append(all, Family{})
		}
		f := &all[places[t.head()]-1]
		f.Queues = append(f.Queues, q)
		f.Work += t.work / seconds
		f.Bytes += t.bytes
		f.StateBytes = max(f.StateBytes, t.stateBytes)
	}
	return all
}

func (t *tally) shares() bool { return float64(t.shared) >= leastShared*float64(t.messages) }

// head returns the member that stands for the family. It halves the way there for later calls.
func (t *tally) head() *tally {
	for t.kin != nil {
		t.kin = cmp.Or(t.kin.kin, t.kin)
		t = t.kin
	}
	return t
}
