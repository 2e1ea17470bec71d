package topology

import (
	"encoding/binary"
	"fmt"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// arrivalLevel is the format level from which a relocation sets Queue.Arrival: the index of the entry that changed
// the queue's group.
const arrivalLevel = 3

// Home says which groups hold a queue's messages. The step that makes the queue's clients wait is called the hold. The
// index of the hold's log entry is the relocation's epoch, which tells two relocations of one queue apart. Each step is
// a compare-and-swap on Home and on that epoch. Move lists the steps.
//
// Below format level MoveLevel, a queue switched groups first, and its messages followed:
//
//	{Group: A}             the queue is in group A
//	{Group: A, Next: B}    publishing is paused until B has the queue's state
//	{Group: B, Former: A}  the queue is in group B, and A forwards its remaining messages
//	{Group: B}             A has no messages of the queue left, and gets no more
type Home struct {
	Group  entry.GroupID
	Next   entry.GroupID // Next and Former are 0 if unused
	Former entry.GroupID
}

func settledIn(g entry.GroupID) Home { return Home{Group: g} }

// IsSettled reports whether the queue is not being relocated.
func (h Home) IsSettled() bool { return h == settledIn(h.Group) }

// Home returns the groups that hold the queue's messages.
func (q *Queue) Home() Home { return Home{q.Group, q.Next, q.Former} }

// Has reports whether group g may hold messages of the queue. The group Next has none yet.
func (q *Queue) Has(g entry.GroupID) bool { return g == q.Group || (g == q.Former && q.Former != 0) }

// Place is a queue's group, with the index of the entry that brought the queue there.
type Place struct {
	Group   entry.GroupID
	Arrival uint64
}

// PlaceBeforeEpochs returns the queue's place before its first relocation with an epoch, or its present place if
// there was none.
//
// A relocation below the format level HoldEpochLevel has no epoch, and the queue may reuse message ids after it. A
// relocation with an epoch never causes that. So the result changes exactly when the ids may begin to repeat.
//
// That matters to a job that passes messages on to another queue. The target detects duplicates by the job's producer
// name and the message's id, so it would drop a new message with a reused id. Such a job therefore puts the place
// into its producer name, and gets a new name whenever ids may repeat.
func (q *Queue) PlaceBeforeEpochs() Place {
	if q.Epoch == 0 {
		return Place{q.Group, q.Arrival}
	}
	return q.before
}

// RelocatedQueue holds two versions of a queue: from before and from after a change of its Home.
type RelocatedQueue struct{ Before, Now *Queue }

// relocateQueue is the op for a step of a relocation without an epoch.
type relocateQueue struct {
	id       entry.QueueID
	from, to Home
}

// relocationStep is the op for a step of a relocation with an epoch.
type relocationStep struct {
	relocateQueue
	epoch uint64
}

// apply returns Missing if the queue is gone, or if its Home or its epoch has changed.
func (o relocationStep) apply(s *State, fx *Effects) OpResult {
	old := s.registry.byID[o.id]
	if old == nil || old.Home() != o.from || old.Epoch != o.epoch || !old.Move.allows(o.relocateQueue, s.formatLevel) {
		return OpResult{Code: Missing}
	}
	q := *old
	if q.Move.HandedOver { // This step ends the move.
		q.Move = Move{}
	}
	q.Stepped = s.now   // the time of the relocation's latest step
	if o.to.Next != 0 { // This step is a hold, so it begins a new epoch.
		// q.before keeps the result of PlaceBeforeEpochs from changing.
		q.Epoch, q.before = s.applied, old.PlaceBeforeEpochs()
	}
	return s.rehome(old, &q, o.to, fx)
}

// rehome replaces a queue's record by its copy q, with another Home. It refuses the topology's group as a target,
// and a step into a broker's memory.
func (s *State) rehome(old, q *Queue, to Home, fx *Effects) OpResult {
	mustStay := old.InMemory() && (old.Exclusive || s.formatLevel < StoreLevel)
	entersMemory := to.Group >= entry.Volatile && to.Group != old.Group
	if to.Group == entry.Topology || mustStay || entersMemory {
		return OpResult{Code: Invalid, Name: old.Name}
	}
	if to.Group < entry.Volatile {
		q.Broker, q.Boot = "", 0
	}
	q.Group, q.Next, q.Former = to.Group, to.Next, to.Former
	if q.Group != old.Group && s.formatLevel >= arrivalLevel {
		q.Arrival = s.applied
	}
	s.registry.replace(old, q)
	s.vhosts[q.Vhost].replaceQueue(q)
	fx.QueuesRelocated = append(fx.QueuesRelocated, RelocatedQueue{old, q})
	// If a policy has ever existed, the new group may have missed a change of it. So let that group compute the
	// queue's settings again.
	if s.hadPolicies {
		fx.QueuesConfigured = append(fx.QueuesConfigured, q)
	}
	return OpResult{Queue: q}
}

// replaceQueue swaps a queue's record (its *Queue) for a new one. The old record stays unchanged, because
// readers may still use it. O(bindings to the queue).
func (h *vhost) replaceQueue(q *Queue) {
	h.queues[q.Name] = q
	// q.in holds the bindings to the queue. In an exchange's routing index, several of them may share one *Queue,
	// which stays until the last of them is detached. So detach all bindings before attaching any.
	for _, b := range *q.in {
		b.source.detach(b)
	}
	for _, b := range *q.in {
		b.queue = q
		b.source.attach(b)
	}
}

func parseHome(r *varint.Reader) Home {
	return Home{
		Group: entry.GroupID(r.Uvarint()), Next: entry.GroupID(r.Uvarint()), Former: entry.GroupID(r.Uvarint()),
	}
}

// appendRelocateQueue changes a queue's Home with a compare-and-swap. It can't tell two holds apart, so
// AppendRelocationStep replaces it from HoldEpochLevel on.
func appendRelocateQueue(dst []byte, id entry.QueueID, from, to Home) []byte {
	return appendHomes(append(dst, byte(opRelocateQueue)), id, from, to)
}

// AppendRelocationStep changes a queue's Home with a compare-and-swap on the Home and on Queue.Epoch.
// If to.Next is set, the step is a hold, and the index of its entry becomes the queue's epoch. So a step
// of an earlier hold is refused, however late it comes.
func AppendRelocationStep(dst []byte, id entry.QueueID, epoch uint64, from, to Home) []byte {
	return binary.AppendUvarint(appendHomes(append(dst, byte(opRelocationStep)), id, from, to), epoch)
}

func appendHomes(dst []byte, id entry.QueueID, from, to Home) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, uint64(id))
	for _, at := range [...]Home{from, to} {
		for _, g := range [...]entry.GroupID{at.Group, at.Next, at.Former} {
			dst = binary.AppendUvarint(dst, uint64(g))
		}
	}
	return dst
}

// checkpointHome writes what relocations have left in a queue's record.
func (q *Queue) checkpointHome(w *checkpointWriter) {
	// The checkpoint has just declared the queue, as settled in q.Group. One step from there restores Next and
	// Former.
	if at := q.Home(); !at.IsSettled() {
		w.record(appendRelocateQueue(w.op, q.ID, settledIn(q.Group), at))
	}
	if q.Arrival != 0 {
		b := binary.LittleEndian.AppendUint64(append(w.op, byte(opArrival)), uint64(q.ID))
		w.record(binary.AppendUvarint(b, q.Arrival))
	}
	if q.Epoch != 0 || q.Stepped != 0 {
		b := binary.LittleEndian.AppendUint64(append(w.op, byte(opRelocation)), uint64(q.ID))
		b = binary.LittleEndian.AppendUint64(binary.AppendUvarint(b, q.Epoch), uint64(q.Stepped))
		w.record(binary.AppendUvarint(binary.AppendUvarint(b, uint64(q.before.Group)), q.before.Arrival))
	}
	if q.Move != (Move{}) {
		w.record(AppendSetMove(w.op, q.ID, q.Epoch, q.Move))
	}
}

// restoreHome reads a record that checkpointHome wrote.
func (s *State) restoreHome(kind opCode, r *varint.Reader, fx *Effects) error {
	q := s.registry.byID[entry.QueueID(r.Uint64())]
	if q == nil {
		return fmt.Errorf("%w: relocation of an unknown queue", errMalformed)
	}
	switch kind {
	case opArrival:
		q.Arrival = r.Uvarint()
	case opRelocation:
		q.Epoch, q.Stepped = r.Uvarint(), int64(r.Uint64())
		q.before = Place{entry.GroupID(r.Uvarint()), r.Uvarint()}
	case opSetMove:
		r.Uvarint() // The record before this one has restored the epoch.
		q.Move = parseMove(r)
		s.registry.replace(q, q) // The registry lists the moving queues.
	case opRelocateQueue:
		from, to := parseHome(r), parseHome(r)
		next := *q
		if from != q.Home() || s.rehome(q, &next, to, fx).Code != OK {
			r.Fail("groups of a queue")
		}
	}
	return r.Done(errMalformed)
}
