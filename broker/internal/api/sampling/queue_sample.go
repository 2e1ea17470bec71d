package sampling

import (
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// queueSample holds the sampled numbers of a queue.
type queueSample struct {
	figures.Counters
	ready, unacked   uint64
	delayed          uint64
	bytes, consumers uint64 // not kept in the history
	backlog          uint64 // see apitypes.Queue.Backlog
	oldest           time.Time
	needs            attention
	discards         *discards // nil until the queue discards a message; shared by its samples, and guarded by Sampler.mu
	brokenExchange   *apitypes.Case
	getsDeadLetters  bool
	waitsFor         figures.Shortage
	stale            bool       // the leader did not answer, so the counters are the last known ones
	known            knownRates // the rates that can be computed since the previous sample
	epoch            uint64
}

func newQueueSample(q *apitypes.Queue) queueSample {
	return queueSample{
		Counters: q.Counters, ready: q.Ready, unacked: q.Unacked, delayed: q.Delayed,
		bytes: q.Bytes, consumers: uint64(q.Consumers), oldest: q.Oldest, backlog: q.Backlog(),
		stale: q.Stale, epoch: q.Epoch, brokenExchange: q.BrokenExchange, getsDeadLetters: q.GetsDeadLetters, waitsFor: q.WaitsFor,
	}
}

// knownRates says which rates of a queue can be computed from two samples. A higher value means
// that fewer rates are known.
type knownRates uint8

const (
	allRates        knownRates = iota
	replicatedRates            // the rates of lengths and publishes, but not of deliveries and acks
	noRates
)

// knownRatesOf returns which rates can be computed from a queue's last two samples. A new queue's
// rates are 0 until it has two samples. The argument "joined" means that this broker is taking its
// first sample, and that other brokers may have served the queue earlier.
func knownRatesOf(r *rate[queueSample], joined bool) knownRates {
	switch {
	case joined, r.before.stale, r.after.stale:
		return noRates
	case r.seconds > 0 && r.before.epoch != r.after.epoch:
		return replicatedRates
	}
	return allRates
}

func (s *queueSample) messages() uint64 { return s.ready + s.unacked + s.delayed }

// age returns the age of the oldest message, or 0.
func (s *queueSample) age(now time.Time) time.Duration {
	if s.oldest.IsZero() {
		return 0
	}
	return max(now.Sub(s.oldest), 0)
}

// add adds another queue's numbers.
func (s *queueSample) add(other queueSample) {
	s.Counters.Add(&other.Counters)
	s.ready += other.ready
	s.unacked += other.unacked
	s.delayed += other.delayed
	s.bytes += other.bytes
	s.consumers += other.consumers
	s.known = max(s.known, other.known)
}

// recordQueue records a queue's numbers, and its reasons for attention. REQUIRES: mu held.
func (s *Sampler) recordQueue(q *apitypes.Queue, now time.Time, seconds float64) *rate[queueSample] {
	m := &s.mu
	sample := newQueueSample(q)
	sample.needs = attentionOf(q, now) | m.cases.attentionOf(q)
	queue := sampleInto(m.queues, q.Key(), sample, seconds, m.round)
	// If this broker has just started, the queue's counts may include older work of other brokers.
	inherited := m.round == 1 && len(q.Members) > 1
	queue.after.known = knownRatesOf(&queue.rate, inherited && q.Publish > 0)

	rises := queue.trend.add(now, q.Backlog())
	if rises {
		queue.after.needs |= growing
	}

	queue.after.discards = queue.before.discards
	if queue.after.discards == nil && q.Discarded.Sum() > 0 {
		queue.after.discards = &discards{}
		if inherited {
			queue.after.discards.total = q.Discarded
		}
	}
	if queue.after.discards != nil {
		lately := queue.after.discards.add(now, q)
		if lately {
			queue.after.needs |= discarding
		}
	}
	queue.add(m.tick, &queue.rate)
	return &queue.rate
}
