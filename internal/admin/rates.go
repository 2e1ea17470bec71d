package admin

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/internal/httpapi"
)

// newMessageStats is counters and the rate of each.
func newMessageStats(now *Counters, r rate[Counters], points []point) httpapi.MessageStats {
	counter := func(get func(*Counters) uint64) httpapi.Counter {
		return httpapi.Counter{Total: get(now), Details: detailed(r.of(get), points, true, func(s *queueSample) uint64 { return get(&s.Counters) })}
	}
	var stats httpapi.MessageStats
	for _, c := range messageCounters {
		*c.in(&stats) = counter(c.get)
	}
	return stats
}

// messageCounters are the counters of a message_stats object.
var messageCounters = []struct {
	name string
	in   func(*httpapi.MessageStats) *httpapi.Counter
	get  func(*Counters) uint64
}{
	{"ack", func(s *httpapi.MessageStats) *httpapi.Counter { return &s.Ack }, func(c *Counters) uint64 { return c.Ack }},
	{"confirm", func(s *httpapi.MessageStats) *httpapi.Counter { return &s.Confirm }, func(c *Counters) uint64 { return c.Confirm }},
	{"deliver", func(s *httpapi.MessageStats) *httpapi.Counter { return &s.Deliver }, func(c *Counters) uint64 { return c.Deliver }},
	{"deliver_get", func(s *httpapi.MessageStats) *httpapi.Counter { return &s.DeliverGet }, (*Counters).DeliverGet},
	{"deliver_no_ack", func(s *httpapi.MessageStats) *httpapi.Counter { return &s.DeliverNoAck }, func(c *Counters) uint64 { return c.DeliverNoAck }},
	{"drop_unroutable", func(s *httpapi.MessageStats) *httpapi.Counter { return &s.DropUnroutable }, func(c *Counters) uint64 { return c.DropUnroutable }},
	{"get", func(s *httpapi.MessageStats) *httpapi.Counter { return &s.Get }, func(c *Counters) uint64 { return c.Get }},
	{"get_empty", func(s *httpapi.MessageStats) *httpapi.Counter { return &s.GetEmpty }, func(c *Counters) uint64 { return c.GetEmpty }},
	{"get_no_ack", func(s *httpapi.MessageStats) *httpapi.Counter { return &s.GetNoAck }, func(c *Counters) uint64 { return c.GetNoAck }},
	{"publish", func(s *httpapi.MessageStats) *httpapi.Counter { return &s.Publish }, func(c *Counters) uint64 { return c.Publish }},
	{"redeliver", func(s *httpapi.MessageStats) *httpapi.Counter { return &s.Redeliver }, func(c *Counters) uint64 { return c.Redeliver }},
	{"return_unroutable", func(s *httpapi.MessageStats) *httpapi.Counter { return &s.ReturnUnroutable }, func(c *Counters) uint64 { return c.ReturnUnroutable }},
}

// rate is two samples of T and the seconds between them.
type rate[T any] struct {
	before, after T
	seconds       float64
}

// of is the rate a second of one of T's counters: 0 without two samples, or
// where the counter went back (a queue deleted and declared again).
func (r *rate[T]) of(get func(*T) uint64) httpapi.Rate {
	before, after := get(&r.before), get(&r.after)
	if r.seconds <= 0 || after < before {
		return 0
	}
	return httpapi.Rate(float64(after-before) / r.seconds)
}

func (r *rate[T]) sample(now T, seconds float64) {
	r.before, r.after, r.seconds = r.after, now, seconds
}

// traffic is what a connection has carried, in bytes.
type traffic struct{ in, out uint64 }

// exchangeSample is what is sampled of an exchange.
type exchangeSample struct{ in, out uint64 }

// sampled is a rate with the round it was last sampled in, to forget what is
// gone.
type sampled[T any] struct {
	rate[T]
	round uint64
	past        // of queues, and of the broker
	trend trend // of queues
}

// askedRounds is for how many rounds exchanges and channels are sampled after somebody has asked
// for their rates: there may be many more of them than of all else, and most brokers are never
// asked. Their first rates are there after two rounds.
const askedRounds = 60

// rates holds the last two samples of every counter that is shown with a rate.
// A round costs O(queues + connections), and O(exchanges + channels) while those are asked for.
type rates struct {
	source   Source
	interval time.Duration
	begun    bool         // sample's
	asked    atomic.Int32 // rounds that are left to exchanges and channels
	peers    peerTotals

	mu struct {
		sync.Mutex
		round       uint64
		at          time.Time
		tick        int64 // at, in intervals since 1970
		whole       sampled[queueSample]
		total       rate[Totals]
		queues      map[QueueName]*sampled[queueSample]
		exchanges   map[QueueName]*sampled[exchangeSample]
		connections map[string]*sampled[traffic]
		channels    map[string]*sampled[Counters]
	}
}

func newRates(s Source, interval time.Duration) *rates {
	r := &rates{source: s, interval: interval}
	r.peers.records = map[QueueName][]peerTotal{}
	r.mu.queues = map[QueueName]*sampled[queueSample]{}
	r.mu.exchanges = map[QueueName]*sampled[exchangeSample]{}
	r.mu.connections = map[string]*sampled[traffic]{}
	r.mu.channels = map[string]*sampled[Counters]{}
	return r
}

// readyPoll is how often a starting broker tries to take its first sample. It needs the totals of queues before it
// leads them again.
const readyPoll = 100 * time.Millisecond

// run samples until ctx ends, at the times at which all brokers do: what they were can be added up.
func (r *rates) run(ctx context.Context) {
	for {
		now := time.Now()
		r.sample(now)
		wait := time.Until(now.Truncate(r.interval).Add(r.interval))
		if !r.begun {
			wait = readyPoll
		} else if wait <= 0 { // A slow round is not followed by another at once.
			wait = r.interval
		}
		timer := time.NewTimer(wait)
		select {
		case <-ctx.Done():
			timer.Stop()
			return
		case <-timer.C:
		}
	}
}

// sample takes one sample of everything, as of now. What is before the broker is ready is no past.
func (r *rates) sample(now time.Time) {
	if !r.begun && r.source.Ready() != nil {
		return
	}
	r.begun = true
	total, connections := r.source.Totals(nil), r.source.Connections()
	var exchanges []Exchange
	var channels []Channel
	if r.asked.Load() > 0 {
		r.asked.Add(-1)
		exchanges, channels = r.source.Exchanges(), r.source.Channels()
		r.peers.keepOnly(exchanges)
	}
	queues := r.source.Queues() // They come last: a silent leader delays them, which would distort the other rates.
	total.setQueues(r.source.Totals(queues))
	r.mu.Lock()
	defer r.mu.Unlock()
	m := &r.mu
	seconds := 0.0
	if m.round > 0 {
		seconds = now.Sub(m.at).Seconds()
	}
	m.round++
	m.at, m.tick = now, now.UnixNano()/int64(r.interval)
	m.total.sample(total, seconds)
	m.whole.sample(queueSample{Counters: total.Counters, ready: total.MessagesReady, unacked: total.MessagesUnacked}, seconds)
	m.whole.add(m.tick, &m.whole.rate)
	for i := range queues {
		q := &queues[i]
		sample := newQueueSample(q)
		sample.needs = attentionOf(q, now)
		s := sampleInto(m.queues, QueueName{q.Vhost, q.Name}, sample, seconds, m.round)
		s.after.known = knownRatesOf(&s.rate, m.round == 1 && len(q.Members) > 1 && q.Publish > 0)
		if s.trend.add(now, q.Ready) {
			s.after.needs |= growing
		}
		s.add(m.tick, &s.rate)
	}
	for i := range exchanges {
		x := &exchanges[i]
		sampleInto(m.exchanges, QueueName{x.Vhost, x.Name}, exchangeSample{x.PublishIn, x.PublishOut}, seconds, m.round)
	}
	for i := range channels {
		sampleInto(m.channels, channels[i].Name, channels[i].Counters, seconds, m.round)
	}
	for i := range connections {
		c := &connections[i]
		sampleInto(m.connections, c.Name, traffic{c.BytesIn, c.BytesOut}, seconds, m.round)
	}
	forget(m.queues, m.round)
	trim(m.queues, m.tick, maxPast)
	forget(m.exchanges, m.round)
	forget(m.channels, m.round)
	forget(m.connections, m.round)
}

// queueSample is what is sampled of a queue.
type queueSample struct {
	Counters
	ready, unacked   uint64
	bytes, consumers uint64 // have no past
	oldest           time.Time
	needs            attention
	stale            bool       // see Queue.Stale
	known            knownRates // since the sample before
	epoch            uint64
}

// knownRates says which rates of a queue two samples give. Higher values give fewer.
type knownRates uint8

const (
	allRates        knownRates = iota
	replicatedRates            // lengths and publishes, but not deliveries and acks
	noRates
)

// knownRatesOf compares a queue's last two samples. A new queue's rates are 0 until it has two; joined is set for the
// first sample of a queue that other brokers may have served before this one started.
func knownRatesOf(r *rate[queueSample], joined bool) knownRates {
	switch {
	case joined, r.before.stale, r.after.stale:
		return noRates
	case r.seconds > 0 && r.before.epoch != r.after.epoch:
		return replicatedRates
	}
	return allRates
}

// age is how long the oldest message has been there.
func (s *queueSample) age(now time.Time) time.Duration {
	if s.oldest.IsZero() {
		return 0
	}
	return max(now.Sub(s.oldest), 0)
}

// add adds another queue's numbers.
func (s *queueSample) add(other queueSample) {
	s.Counters.Add(&other.Counters)
	s.ready, s.unacked = s.ready+other.ready, s.unacked+other.unacked
	s.bytes, s.consumers = s.bytes+other.bytes, s.consumers+other.consumers
	s.known = max(s.known, other.known)
}

// vhosts adds up the queues of each.
func (r *rates) vhosts() map[string]rate[queueSample] {
	r.mu.Lock()
	defer r.mu.Unlock()
	sums := make(map[string]rate[queueSample])
	for name, q := range r.mu.queues {
		sum := sums[name.Vhost]
		if sum.after.add(q.after); q.seconds > 0 {
			sum.before.add(q.before)
			sum.seconds = q.seconds
		}
		sums[name.Vhost] = sum
	}
	return sums
}

func newQueueSample(q *Queue) queueSample {
	return queueSample{
		Counters: q.Counters, ready: q.Ready, unacked: q.Unacked, bytes: q.ReadyBytes + q.UnackedBytes, consumers: uint64(q.Consumers), oldest: q.Oldest,
		stale: q.Stale, epoch: q.Epoch,
	}
}

// change is how fast one of T's numbers rises a second, below 0 where it falls.
func (r *rate[T]) change(get func(*T) uint64) httpapi.Details {
	if r.seconds <= 0 {
		return httpapi.Details{}
	}
	return httpapi.Details{Rate: httpapi.Rate(float64(int64(get(&r.after)-get(&r.before))) / r.seconds)}
}

// partOf is the rate of a part of T.
func partOf[T, P any](r *rate[T], get func(*T) P) rate[P] {
	return rate[P]{get(&r.before), get(&r.after), r.seconds}
}

// sampleInto samples one thing. What is seen for the first time has no rate
// yet: its first sample says nothing of when it counted.
func sampleInto[K comparable, T any](m map[K]*sampled[T], key K, now T, seconds float64, round uint64) *sampled[T] {
	s := m[key]
	if s == nil {
		s = &sampled[T]{}
		m[key] = s
		seconds = 0
	}
	s.sample(now, seconds)
	s.round = round
	return s
}

func forget[K comparable, T any](m map[K]*sampled[T], round uint64) {
	for key, s := range m {
		if s.round != round {
			delete(m, key)
		}
	}
}

func (r *rates) total() rate[Totals] {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.total
}

func (r *rates) queue(q *Queue, w windows) recent {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.mu.queues[QueueName{q.Vhost, q.Name}]
	if s == nil { // It is so new that this is all of its past.
		s = &sampled[queueSample]{rate: rate[queueSample]{after: newQueueSample(q)}, past: past{since: r.mu.tick}}
	}
	return r.recentOf(s, w)
}

func (r *rates) whole(w windows) recent {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.recentOf(&r.mu.whole, w)
}

func (r *rates) exchange(vhost, name string) rate[exchangeSample] {
	r.asked.Store(askedRounds)
	return rateOf(r, r.mu.exchanges, QueueName{vhost, name})
}

func (r *rates) connection(name string) rate[traffic] { return rateOf(r, r.mu.connections, name) }

func (r *rates) channel(name string) rate[Counters] {
	r.asked.Store(askedRounds)
	return rateOf(r, r.mu.channels, name)
}

// rateOf is the rate of one thing, zero if it isn't known yet. The maps stay, so that they are
// found without the mutex.
func rateOf[K comparable, T any](r *rates, m map[K]*sampled[T], key K) rate[T] {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := m[key]; s != nil {
		return s.rate
	}
	return rate[T]{}
}
