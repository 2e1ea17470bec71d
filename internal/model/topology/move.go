package topology

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// Move is the progress of a queue's move to another group, from format level MoveLevel on. A queue moves from group A
// to group B in these steps:
//
//	Home                  Move                  meaning
//	{Group: A}            {To: B}               A serves the queue, and its contents are copied to B
//	{Group: A, Next: B}   {To: B}               the hold: the queue's clients wait, and A hands the queue over
//	{Group: A, Next: B}   {To: B, HandedOver}   B has the queue, and the brokers report their consumers to it
//	{Group: B}            {}                    B serves the queue
//
// The first two steps each begin a new epoch. A hold can be cancelled only until the third step.
//
// From StoreLevel on, A may be a broker's group in memory. Until the third step, the queue still ends with that broker.
type Move struct {
	To         entry.GroupID // 0 unless the queue is moving
	HandedOver bool
	// Failure says why the queue's latest move was given up. It is empty during a move, and after one that has succeeded.
	Failure string
	// Notes passes the old leader's memory of the queue to the new one: see queuegroup.Moves.Notes. It is empty unless
	// HandedOver is set, and then takes the place of Failure in the op.
	Notes string
}

// MaxMoveText bounds the bytes of Move.Failure and Move.Notes.
const MaxMoveText = 1024

// IsMoving reports whether a move or an older kind of relocation has begun, and has not ended.
func (q *Queue) IsMoving() bool { return q.Move.To != 0 || !q.Home().IsSettled() }

// AppendSetMove sets a queue's Move, with a compare-and-swap on Queue.Epoch. The result is Missing unless the op does
// one of these things:
//
//   - It begins or ends the copying, while the queue is not held. The index of the op's entry becomes the epoch.
//   - It changes only HandedOver and Notes, while the queue is held.
func AppendSetMove(dst []byte, id entry.QueueID, epoch uint64, m Move) []byte {
	dst = binary.LittleEndian.AppendUint64(append(dst, byte(opSetMove)), uint64(id))
	return m.append(binary.AppendUvarint(dst, epoch))
}

func (m Move) append(dst []byte) []byte {
	dst = varint.AppendFlags(binary.AppendUvarint(dst, uint64(m.To)), m.HandedOver)
	text := m.Failure
	if m.HandedOver {
		text = m.Notes
	}
	return varint.AppendBytes(dst, text[:min(len(text), MaxMoveText)])
}

func parseMove(r *varint.Reader) Move {
	m := Move{To: entry.GroupID(r.AtMost(uint64(entry.Volatile - 1)))}
	r.Flags(&m.HandedOver)
	if m.HandedOver {
		m.Notes = r.Text()
	} else {
		m.Failure = r.Text()
	}
	return m
}

type setMove struct {
	id    entry.QueueID
	epoch uint64
	move  Move
}

func (o setMove) apply(s *State, fx *Effects) OpResult {
	old := s.registry.byID[o.id]
	if old == nil || old.Epoch != o.epoch || s.formatLevel < MoveLevel || !o.suits(old) {
		return OpResult{Code: Missing}
	}
	q := *old
	q.Move, q.Stepped = o.move, s.now
	if old.Next == 0 {
		q.Epoch, q.before = s.applied, old.PlaceBeforeEpochs()
	}
	return s.rehome(old, &q, old.Home(), fx)
}

func (o setMove) suits(q *Queue) bool {
	if q.Next != 0 {
		return o.move.To == q.Next && q.Move.To == q.Next
	}
	return q.Former == 0 && o.move.To != q.Group && !o.move.HandedOver && !q.IsStream()
}

// allows reports whether a queue's Move permits a step of its Home.
func (m Move) allows(step relocateQueue, formatLevel uint64) bool {
	switch {
	case m.To == 0: // A relocation of an older kind may end, but only an older release begins one.
		beginsHold := step.from.Next == 0 && step.to.Next != 0
		return !beginsHold || formatLevel < MoveLevel
	case m.HandedOver:
		return step.to == settledIn(m.To)
	}
	return step.to == settledIn(step.from.Group) || step.to == Home{Group: step.from.Group, Next: m.To}
}

// AppendPinQueue records that an operator has chosen a queue's group, so that the load doesn't move the queue.
// REQUIRES: PinLevel.
func AppendPinQueue(dst []byte, id entry.QueueID) []byte {
	return binary.LittleEndian.AppendUint64(append(dst, byte(opPinQueue)), uint64(id))
}

// AppendUnpinQueues undoes AppendPinQueue for all queues. REQUIRES: PinLevel.
func AppendUnpinQueues(dst []byte) []byte { return append(dst, byte(opUnpinQueues)) }

type pinQueue struct{ id entry.QueueID }

func (o pinQueue) apply(s *State, _ *Effects) OpResult {
	if s.registry.byID[o.id] == nil {
		return OpResult{Code: Missing}
	}
	s.registry.pinned[o.id] = true
	return OpResult{}
}

type unpinQueues struct{}

func (unpinQueues) apply(s *State, _ *Effects) OpResult {
	clear(s.registry.pinned)
	return OpResult{}
}
