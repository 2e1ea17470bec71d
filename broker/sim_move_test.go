package broker

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
	"github.com/mirrormq/mirrormq/queue"
)

// simMoves is the model of the ops in queue/move.go. A move changes only the group and the clock of the model's one
// queue. So the rest of the model judges a moving queue as any other, and has no excuse for it.
type simMoves struct {
	m      *simModel
	stays  map[simPlace]*simStay
	copies map[simPlace]uint64 // the epoch of the contents that were copied to a group

	arrived, cancelled int
	delayed            int                // delayed messages that have moved
	struck             map[queue.Kind]int // by step: the faults that have followed it at once
}

// simPlace identifies a queue within one group.
type simPlace struct {
	queue entry.QueueID
	group entry.GroupID
}

// simStay is a queue's state in a group that has the queue.
//
// Invariant: the stays of a queue are frozen, except for that of simQueue.group.
type simStay struct {
	epoch   uint64
	frozen  bool
	since   time.Duration // when it was frozen
	arrives bool          // the op HandOver has brought it, and it was never thawed
	shift   int64         // while it arrives: how far the group's clock is ahead of the old group's
	isSent  bool          // another group has got its state in this epoch
	hasLeft bool          // that group has thawed the queue
	// settled lists the messages that were settled during the freeze. The op HandOver may still have them.
	settled []*simMessage
}

func newSimMoves(m *simModel) simMoves {
	return simMoves{m: m, stays: make(map[simPlace]*simStay), copies: make(map[simPlace]uint64), struck: make(map[queue.Kind]int)}
}

// serves reports whether a group has a queue that is not frozen.
func (ms *simMoves) serves(at simPlace) bool { return ms.stays[at] != nil && !ms.stays[at].frozen }

// step applies a step of a move. The given process applies it next.
func (ms *simMoves) step(p *simProcess, at simPlace, op *queue.Op, payload []byte) {
	s, stay := ms.m.s, ms.stays[at]
	if op.Kind != queue.Copy || op.Number > ms.copies[at] {
		s.tell("group %d: step %v of queue %d, epoch %d", at.group, op.Kind, at.queue, op.Number)
		s.tookStep(p, at.group, op.Kind)
	}
	switch op.Kind {
	case queue.Copy:
		ms.copies[at] = max(ms.copies[at], op.Number)
	case queue.HandOver:
		ms.handOver(at, op, payload)
	case queue.Vacate:
		ms.vacate(at, op.Number)
	case queue.Arrived:
		if stay != nil && stay.arrives {
			ms.thaw(p, at)
		}
	case queue.Freeze, queue.Unseal:
		if stay == nil || op.Number <= stay.epoch {
			return
		}
		if stay.frozen {
			ms.thaw(p, at)
		}
		*stay = simStay{epoch: op.Number, frozen: op.Kind == queue.Freeze, since: s.now}
	}
}

// handOver applies the op HandOver. It expects that a group with contents of the right epoch has them all.
func (ms *simMoves) handOver(at simPlace, op *queue.Op, payload []byte) {
	head := queue.AppendFreeze(nil, op.Queue, op.Number)
	head[0] = byte(queue.HandOver)
	_, rest, _ := bytes.Cut(payload, head)
	fields := varint.NewReader(rest)
	fields.Bytes() // the settings
	state := varint.NewReader(fields.Bytes())
	copying, oldTime := state.Uvarint(), int64(state.Uint64())
	isEmpty := state.Uvarint() == 0
	if hasDelayed := isEmpty && state.Uvarint() != 0; hasDelayed {
		state.Uvarint() // the last id
		isEmpty = state.Uvarint() == 0
	}
	old := ms.stays[at]
	isOccupied := old != nil && (old.epoch >= op.Number || !old.frozen)
	if isOccupied || (ms.copies[at] != copying && !isEmpty) {
		return
	}
	if ms.copies[at] == copying {
		delete(ms.copies, at)
	}
	const millisecond = int64(time.Millisecond)
	shift := ((ms.m.groups[at.group].time-oldTime)/millisecond + 1) * millisecond
	ms.stays[at] = &simStay{epoch: op.Number, frozen: true, arrives: true, shift: shift}
	if from := ms.stays[simPlace{at.queue, ms.m.queues[at.queue].group}]; from.epoch == op.Number {
		from.isSent = true
	}
}

func (ms *simMoves) vacate(at simPlace, epoch uint64) {
	if ms.copies[at] <= epoch {
		delete(ms.copies, at)
	}
	stay, q := ms.stays[at], ms.m.queues[at.queue]
	if stay == nil || stay.epoch > epoch || (!stay.frozen && q.live+len(q.delayed) > 0) {
		return
	}
	if q.group == at.group {
		ms.m.s.fatalf("group %d drops queue %d, although no other group serves it", at.group, at.queue)
	}
	delete(ms.stays, at)
}

// thaw lets a group serve a frozen queue. Only the group that has served it last may do so, or the one to which that
// group has handed it over during its present freeze.
func (ms *simMoves) thaw(p *simProcess, at simPlace) {
	s, stay, q := ms.m.s, ms.stays[at], ms.m.queues[at.queue]
	if q.group == at.group {
		ms.cancelled++
		return
	}
	from := ms.stays[simPlace{at.queue, q.group}]
	if !stay.arrives || !from.frozen || from.epoch != stay.epoch {
		s.fatalf("group %d thaws queue %d as %+v, while group %d has it as %+v; want one group to serve it", at.group, at.queue, *stay, q.group, *from)
	}
	for _, message := range from.settled {
		if _, has := p.groups[at.group].State().Message(at.queue, message.id); has {
			ms.checkLostSettle(message, q.group)
			message.gone, message.settled = false, false
			q.live++
		}
	}
	for _, message := range q.messages {
		message.time += stay.shift
		ms.m.retries.shift(message, stay.shift, ms.m.groups[at.group].time)
	}
	for i := range q.delayed {
		q.delayed[i].due += stay.shift
	}
	ms.delayed += len(q.delayed)
	ms.arrived++
	q.group, from.hasLeft, from.settled = at.group, true, nil
	*stay = simStay{epoch: stay.epoch}
}

// checkLostSettle checks a settle that the queue's new group doesn't learn of. The new group repeats that of a dead
// letter. An ack may be lost only with its broker, which has then never told its client that the ack is stored.
func (ms *simMoves) checkLostSettle(message *simMessage, in entry.GroupID) {
	if !message.deadLettered && (!message.acked || !message.ack.by.p.dead) {
		ms.m.s.fatalf("group %d settles message %d/%d, %s, after it has handed the queue over", in, message.queue, message.id, message.content)
	}
}

// admits reports whether an op that removes messages applies to the model's queue. A frozen queue may still get the
// ops that its leader proposed before it knew of the freeze. The op HandOver must include them.
func (ms *simMoves) admits(at simPlace, op *queue.Op) bool {
	stay, q := ms.stays[at], ms.m.queues[at.queue]
	switch {
	case q == nil:
		return false
	case q.group == at.group && !stay.isSent:
		if stay.frozen && op.Kind == queue.Settle {
			stay.settled = append(stay.settled, q.named(op)...)
		}
		return true
	case op.Kind != queue.Settle && stay == nil:
		return false
	case op.Kind != queue.Settle || (stay != nil && stay.arrives):
		ms.m.s.fatalf("group %d applies the op %v to queue %d, which is frozen there as %+v", at.group, op.Kind, at.queue, *stay)
	case q.group == at.group:
		stay.settled = append(stay.settled, q.named(op)...)
		return true
	}
	for _, message := range q.named(op) {
		ms.checkLostSettle(message, at.group)
	}
	return false
}

// refuses reports whether a group refuses a publish, because one of its queues is frozen there.
func (ms *simMoves) refuses(g entry.GroupID, op *queue.Op) bool {
	for i := range op.Queues() {
		if stay := ms.stays[simPlace{op.QueueAt(i), g}]; stay != nil && stay.frozen {
			return true
		}
	}
	return false
}

// isReplaced reports whether an op ends its submission, because the op belongs to a replaced hold.
func (ms *simMoves) isReplaced(g entry.GroupID, op *queue.Op) bool {
	stay := ms.stays[simPlace{op.Queue, g}]
	return op.Kind == queue.InEpoch && (stay == nil || stay.epoch != op.Number)
}

// given checks that a frozen queue delivers nothing. Its earlier deliveries may still be on their way.
func (ms *simMoves) given(p *simProcess, by simPlace, d *queue.Delivery) {
	stay := ms.stays[by]
	if stay == nil || stay.arrives || (stay.frozen && ms.m.s.now > max(stay.since, p.went, p.of.bumpy, p.of.disturbed)+simExcuse) {
		ms.m.s.fatalf("%s receives message %d/%d from group %d, which doesn't serve the queue: %+v", p.of.name, d.Queue, d.Message, by.group, stay)
	}
}

// compare checks a group's part in a queue's move. The info is empty if the group lacks the queue.
func (ms *simMoves) compare(at simPlace, info *queue.Info) {
	var want simStay
	if stay := ms.stays[at]; stay != nil {
		want = *stay
	}
	if info.Epoch != want.epoch || info.Frozen != want.frozen || info.Arriving != want.arrives {
		ms.m.s.fatalf("group %d has queue %d as %+v, want %+v", at.group, at.queue, *info, want)
	}
}

// movesUnderWay describes a move that has not ended on all brokers, or returns "".
func (s *simulation) movesUnderWay() (why string) {
	for _, b := range s.brokers {
		b.process.broker.metadata.View(func(state *topology.State) {
			for _, q := range state.Registry().Relocating() {
				why = fmt.Sprintf("queue %d moves at %s: %+v, %+v", q.ID, b.name, q.Home(), q.Move)
			}
		})
		isHeld := func(q entry.QueueID) bool {
			return b.process.broker.gateways.Get(b.process.where(q).Group).IsElsewhere(q)
		}
		if i := slices.IndexFunc(s.queues, isHeld); why == "" && i >= 0 {
			why = fmt.Sprintf("%s still holds queue %d", b.name, s.queues[i])
		}
	}
	return why
}

// final checks that the group which the topology names serves each queue. REQUIRES: all moves have ended.
func (ms *simMoves) final() {
	for _, id := range ms.m.s.queues {
		at := simPlace{id, ms.m.s.brokers[0].process.where(id).Group}
		if ms.m.queues[id] != nil && !ms.serves(at) {
			ms.m.s.fatalf("group %d has queue %d as %+v, want it served there", at.group, id, ms.stays[at])
		}
	}
}
