package queue

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// This file lets a group go on after a disk has damaged an entry that no replica can supply. If the entry was applied, the
// state knows its messages, and the op Discard removes them. Otherwise a Tail applies its sound ops (remains.go), and the
// entries after it.
//
//	Discard  71 | 0(8) | index of the damaged entry(v) | ranges
//
// Each range holds one Ref.Offset, of a message that stays. They ascend.

// Damage names the messages of an entry that are lost.
type Damage struct {
	Index uint64
	Sound []entry.Ref // the messages that stay, by ascending offset
}

func (d Damage) spared() []entry.Range {
	offsets := make([]entry.Range, len(d.Sound))
	for i, ref := range d.Sound {
		offsets[i] = entry.Range{First: entry.MessageID(ref.Offset), Last: entry.MessageID(ref.Offset)}
	}
	return offsets
}

// AppendDiscard appends an op that removes the lost messages from all queues, wherever they are in their delivery. It
// needs format level 8.
func AppendDiscard(dst []byte, d Damage) []byte {
	return appendRanges(binary.AppendUvarint(appendOp(dst, Discard, 0), d.Index), d.spared())
}

// Holder is a queue with messages in one entry.
type Holder struct {
	Queue       entry.QueueID
	Vhost, Name string
	Count       uint64
	// Messages lacks those whose place in the entry is unknown. A message has no ID if it has never reached its queue.
	Messages []Message
}

// HoldersOf returns the messages that an op Discard would remove now, by ascending queue. It leaves out frozen queues,
// which must not change until their move has ended. O(messages of the group).
func HoldersOf(m *Machine, d Damage) []Holder { return holdersOf(m, d.Index, d.spared()) }

func holdersOf(m *Machine, index uint64, spared []entry.Range) (holders []Holder) {
	isSpared := func(r record) bool {
		_, found := slices.BinarySearchFunc(spared, entry.MessageID(r.offset), func(s entry.Range, offset entry.MessageID) int {
			return cmp.Compare(s.First, offset)
		})
		return found
	}
	for _, id := range m.queues.sortedIDs() {
		q := m.queues.find(id)
		if q.fence.frozen {
			continue
		}
		h := Holder{Queue: id, Vhost: q.settings.Vhost, Name: q.settings.Name}
		add := func(message uint64, r record) bool {
			if r.index() == index && !isSpared(r) {
				h.Count++
				h.Messages = append(h.Messages, r.message(message))
			}
			return true
		}
		q.messages.each(0, add)
		if q.delayed != nil {
			q.delayed.messages.each(0, func(message uint64, r delayedRecord) bool { return add(message, r.record) })
		}
		if h.Count > 0 {
			holders = append(holders, h)
		}
	}
	return holders
}

func applyDiscard(m *Machine, op *Op, fx *Effects) {
	for _, h := range holdersOf(m, op.Number, op.Ranges) {
		q := m.queues.find(h.Queue)
		var ids []entry.Range
		for _, message := range h.Messages {
			ids = entry.AppendID(ids, message.ID)
		}
		for _, r := range ids {
			fx.Losses.damaged(q, r)
			m.deleter.remove(q, uint64(r.First), uint64(r.Last), fx)
			// The dispatcher learns of it as of a purge that spares all lower ids.
			fx.Purged = append(fx.Purged, Purged{q.id, r.Last, fx.keep([]entry.Range{{Last: r.First - 1}})})
		}
		fx.noteRemoved(q.id, figures.Damaged, h.Count)
		m.current.touch(q, fx)
	}
}

// damaged lists the messages of a range that an op Discard is about to remove.
func (l *Losses) damaged(q *queueState, in entry.Range) {
	if l == nil {
		return
	}
	first := len(l.List)
	l.purging(q, in, Loss{})
	for i := range l.List[first:] {
		l.List[first+i].Why = figures.Damaged
	}
}

// NewTailAfterLoss returns a Tail for the entries that follow a lost one. The lost entry has given ids to an unknown
// number of messages, so a later ack would name another message than it did. A Tail gives new messages ids that no
// such ack names. This one therefore applies acks: those of earlier messages count, and later messages come again.
func NewTailAfterLoss(m *Machine) *Tail {
	t := NewTail(m)
	t.appliesAcks = true
	return t
}
