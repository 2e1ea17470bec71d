package queue

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// This file handles the source queue, in which a message dies. dead_letter.go handles the target
// queues, which receive the dead letter. doc.go explains both.

// Death identifies the death of a message. All copies of the dead letter carry the same Death.
type Death struct {
	// Stream names a series of deaths, and is unrelated to the queue type. It is a random number that each leader
	// picks for each queue. It is not a counter, because a counter could repeat after a group has lost entries, and
	// new dead letters would then be dropped as duplicates.
	Stream uint64
	// Sequence ascends from 1 in the order in which the queue's messages died. It is 0 if no op Die has recorded
	// the death.
	Sequence uint64
	At       int64 // the time of the batch that logged the death, in nanoseconds since the Unix epoch
}

// loggedDeath is kept with a dead message until the message is settled.
type loggedDeath struct {
	Death
	cause  Cause
	isKept bool // see AppendKeep
}

// keptFlag is added to the stored cause of a kept message.
const keptFlag = 0x40

// AppendDie appends an op that marks messages as dead, so that no later leader delivers them. Their
// sequence numbers start at the given number and follow the order of the ranges. Messages that are
// gone or already dead are ignored. Brokers understand the op from format level 2 on.
//
// REQUIRES: the dispatcher has marked the messages as settling, and the given number is above the
// sequence numbers of the queue's dead messages.
func AppendDie(dst []byte, q entry.QueueID, why Cause, stream, first uint64, ranges []entry.Range) []byte {
	dst = binary.AppendUvarint(appendOp(dst, Die, q), uint64(why))
	dst = binary.AppendUvarint(binary.LittleEndian.AppendUint64(dst, stream), first)
	return appendRanges(dst, ranges)
}

// die applies the op Die.
func (q *queueState) die(op *Op, now int64) {
	next := loggedDeath{Death: op.Death, cause: op.Cause}
	next.At = now
	for _, r := range op.Ranges {
		// A dead message's deduplication key must not keep new messages out.
		q.freeKeys(r)
		q.messages.each(uint64(r.First), func(id uint64, _ record) bool {
			if id > uint64(r.Last) {
				return false
			}
			if q.deaths == nil {
				q.deaths = &table[loggedDeath]{pool: &q.pools.deaths}
			}
			if _, dead := q.deaths.get(id); !dead {
				q.deaths.put(id, next)
				next.Sequence++
			}
			return true
		})
	}
}

// AppendKeep appends an op that marks dead messages as kept: an attempt to dead-letter them has left them in their queue.
// A later leader can so tell them from messages that have just died. Messages that are gone or not dead are ignored.
// Brokers understand the op from format level 8 on.
func AppendKeep(dst []byte, q entry.QueueID, ranges []entry.Range) []byte {
	return appendRanges(appendOp(dst, Keep, q), ranges)
}

// keep applies the op Keep.
func keep(q *queueState, ranges []entry.Range) {
	if q.deaths == nil {
		return
	}
	for _, r := range ranges {
		q.deaths.update(uint64(r.First), uint64(r.Last), func(_ uint64, d *loggedDeath) bool {
			d.isKept = true
			return true
		})
	}
}

// IsKept reports whether an op Keep has marked a message.
func IsKept(m *Machine, q entry.QueueID, id entry.MessageID) bool { return deathOf(m, q, id).isKept }

// removeDeaths forgets the deaths of the messages in an inclusive range of ids. REQUIRES: q.deaths
// is not nil.
func (q *queueState) removeDeaths(first, last uint64) {
	q.deaths.deleteRange(first, last, func(uint64, loggedDeath) {})
	if q.deaths.live == 0 {
		q.deaths = nil
	}
}

// Death returns the death of a message, or the zero value if the log has none.
func (m *Machine) Death(q entry.QueueID, id entry.MessageID) Death { return deathOf(m, q, id).Death }

func deathOf(m *Machine, q entry.QueueID, id entry.MessageID) loggedDeath {
	s := m.queues.find(q)
	if s == nil || s.deaths == nil {
		return loggedDeath{}
	}
	d, _ := s.deaths.get(uint64(id))
	return d
}

// DeadRun lists messages of a queue that died consecutively, of the same cause.
type DeadRun struct {
	Queue  entry.QueueID
	Cause  Cause
	Ranges []entry.Range // in the order of the deaths
	Last   uint64        // the sequence number of the last death
}

// InheritDead returns the messages that died under earlier leaders, by queue and in order of death,
// and marks them as settling. Call it right after NewDispatcher, and then dead-letter the returned
// messages. It costs O(queues) plus a sort of the dead messages.
func (d *Dispatcher) InheritDead() (runs []DeadRun) { return inheritDead(d, d.machine.queues.byID) }

// InheritDead is Dispatcher.InheritDead for a queue that the last entry has handed over to this group.
func (mv Moving) InheritDead() []DeadRun {
	q := mv.dq.state
	return inheritDead(mv.dispatcher, map[entry.QueueID]*queueState{q.id: q})
}

func inheritDead(d *Dispatcher, queues map[entry.QueueID]*queueState) (runs []DeadRun) {
	type message struct {
		loggedDeath
		queue entry.QueueID
		id    uint64
	}
	var dead []message
	for _, q := range queues {
		if q.deaths != nil {
			q.deaths.each(0, func(id uint64, death loggedDeath) bool {
				dead = append(dead, message{death, q.id, id})
				return true
			})
		}
	}
	slices.SortFunc(dead, func(a, b message) int {
		return cmp.Or(cmp.Compare(a.queue, b.queue), cmp.Compare(a.Sequence, b.Sequence))
	})
	for i, m := range dead {
		if i == 0 || m.queue != dead[i-1].queue || m.cause != dead[i-1].cause {
			runs = append(runs, DeadRun{Queue: m.queue, Cause: m.cause})
		}
		run := &runs[len(runs)-1]
		run.Ranges, run.Last = entry.AppendID(run.Ranges, entry.MessageID(m.id)), m.Sequence
		d.owners.set(d.open(m.queue), m.id, settlingAs(m.cause.Removal()))
	}
	for _, run := range runs {
		d.remover.scheduleExpiry(d.find(run.Queue)) // The head of the queue has changed.
	}
	return runs
}

// append encodes a death for an op or a checkpoint.
func (d Death) append(b []byte) []byte {
	return appendTime(binary.AppendUvarint(binary.LittleEndian.AppendUint64(b, d.Stream), d.Sequence), d.At)
}

func appendLoggedDeath(b []byte, d loggedDeath) []byte {
	cause := byte(d.cause)
	if d.isKept {
		cause |= keptFlag
	}
	return append(d.append(b), cause)
}

// restoreDeaths reads the deaths of a queue's messages from a checkpoint.
func (q *queueState) restoreDeaths(in *blockReader) {
	t := table[loggedDeath]{pool: &q.pools.deaths}
	readTable(in, &t, q.has, func() loggedDeath {
		death, flagged := Death{in.uint64(), in.uvarint(), in.time()}, in.uvarint()
		cause := flagged &^ keptFlag
		if death.Sequence == 0 || cause > uint64(Rejected) {
			in.fail("death")
		}
		return loggedDeath{death, Cause(cause), flagged&keptFlag != 0}
	})
	if t.live > 0 {
		q.deaths = &t
	}
}
