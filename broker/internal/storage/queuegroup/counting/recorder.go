package counting

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// Recorder owns the counts of one group's queues. Unless noted otherwise, call it on the loop's goroutine.
type Recorder struct {
	replica  *replica.Replica
	counters *Counters

	// Changes lists the queues whose counts may have changed.
	Changes   Changes
	traffic   map[entry.QueueID]*groupmsg.QueueTraffic
	inherited map[entry.QueueID]inheritedTotals // nil at a mirror
}

// NewRecorder returns a recorder that also adds to the broker's counters.
func NewRecorder(r *replica.Replica, counters *Counters) *Recorder {
	return &Recorder{replica: r, counters: counters, traffic: make(map[entry.QueueID]*groupmsg.QueueTraffic)}
}

// inheritedTotals are a queue's totals at the time when this broker began to lead it.
type inheritedTotals struct {
	published uint64
	traffic   groupmsg.QueueTraffic
}

// Lead takes over the totals of all queues from former leaders. Only a leader counts, and only in memory. But every
// broker reads those counts every few seconds, and keeps them in Counters.Totals, so a new leader starts from there.
func (rec *Recorder) Lead() {
	rec.inherited = make(map[entry.QueueID]inheritedTotals)
	for q := range rec.replica.State.UnsortedQueues() {
		rec.inheritTotals(q)
	}
}

// Follow drops the state of the leader's term.
func (rec *Recorder) Follow() { rec.inherited, rec.Changes = nil, Changes{} }

// Forget drops the counts of a deleted queue.
func (rec *Recorder) Forget(q entry.QueueID) {
	delete(rec.traffic, q)
	delete(rec.inherited, q)
}

// Applied counts the effects of an entry. Only the leader calls it.
func (rec *Recorder) Applied(fx *queue.Effects) {
	rec.Changes.applied(fx)
	rec.countAdopted(fx)
	rec.countRemoved(fx)
	rec.countDuplicates(fx)
	rec.countRetries(fx)
}

// countAdopted takes over the totals of queues that came from other groups. Only such a queue has a Number, which
// identifies its relocation.
func (rec *Recorder) countAdopted(fx *queue.Effects) {
	for _, q := range fx.Created {
		if info, _ := rec.replica.State.Queue(q); info.Number != 0 {
			rec.inheritTotals(q)
		}
	}
}

// inheritTotals raises a queue's counts to the totals that this broker has recorded from former leaders. It
// remembers those starting values for SubtractInherited.
func (rec *Recorder) inheritTotals(q entry.QueueID) {
	// A queue without publishes and without recorded totals has nothing to inherit, and gets no record.
	if info, _ := rec.replica.State.Queue(q); info.Published() > 0 || rec.counters.Totals.has(q) {
		t := rec.TrafficOf(q)
		rec.counters.Totals.raise(q, t)
		rec.inherited[q] = inheritedTotals{info.Published(), *t}
	}
}

// TrafficOf returns a queue's counts for the caller to raise, and marks the queue as changed.
// If the queue doesn't exist, the counts are not stored.
func (rec *Recorder) TrafficOf(q entry.QueueID) *groupmsg.QueueTraffic {
	rec.Changes.Note(q)
	t := rec.traffic[q]
	if t == nil {
		t = &groupmsg.QueueTraffic{}
		if _, there := rec.replica.State.Queue(q); there {
			rec.traffic[q] = t
		}
	}
	return t
}

// CountAcked counts the messages of a settlement if it is an ack. Requeues don't count. Nor do rejections and no-ack
// deliveries, which both have the flag NotByAck.
func (rec *Recorder) CountAcked(s *groupmsg.Settlement) {
	if !s.Requeued && !s.NotByAck {
		rec.TrafficOf(s.Queue).Acked += entry.Count(s.Ranges)
	}
}

// countDuplicates counts the publishes that were not enqueued because an idempotent producer has repeated a sequence
// number, or has sent one that is too old to check.
func (rec *Recorder) countDuplicates(fx *queue.Effects) {
	if fx.Duplicates == 0 && len(fx.TooOld) == 0 {
		return
	}
	rec.counters.Duplicates.Add(uint64(fx.Duplicates))
	rec.counters.TooOld.Add(uint64(len(fx.TooOld)))
	for i := range fx.TooOld {
		p := &fx.TooOld[i]
		rec.replica.Loop.Logger().Debug("a publish is too old to tell whether it is a duplicate", "group", rec.replica.Loop.Name(), "vhost", p.Vhost,
			"producer", p.Producer, "sequence", p.Sequence, "highest", p.Highest)
	}
}

// countRetries counts the requeued messages that begin to wait for a delayed retry.
func (rec *Recorder) countRetries(fx *queue.Effects) {
	// p.Returned is the number of such messages in one queue.
	for _, p := range fx.Paused {
		rec.TrafficOf(p.Queue).Retried += p.Returned
		rec.counters.retried.Add(p.Returned)
	}
}

// CountConsumerTimeout counts a consumer that has not acked in time, unless its queue is gone.
func (rec *Recorder) CountConsumerTimeout(q entry.QueueID) {
	if _, there := rec.replica.State.Queue(q); there {
		rec.TrafficOf(q).ConsumerTimeouts++
		rec.counters.consumerTimeouts.Add(1)
	}
}

// Traffic returns a copy of a queue's counts.
func (rec *Recorder) Traffic(q entry.QueueID) groupmsg.QueueTraffic {
	if t := rec.traffic[q]; t != nil {
		return *t
	}
	return groupmsg.QueueTraffic{}
}

// SubtractInherited removes from c the totals of the queue's former leaders.
func (rec *Recorder) SubtractInherited(q entry.QueueID, c *groupmsg.QueueCounts) {
	inherited := rec.inherited[q]
	c.Published -= inherited.published
	former := fieldsOf(&inherited.traffic)
	for i, n := range fieldsOf(&c.QueueTraffic) {
		*n -= *former[i]
	}
}
