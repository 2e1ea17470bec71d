package httpserver

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// newMessageStats returns the counters with their rates.
func newMessageStats(now *figures.Counters, r rate[figures.Counters], points []point) *apitypes.MessageStats {
	var stats apitypes.MessageStats
	for _, c := range messageCounters {
		details := detailed(r.of(c.get), points, true, func(s *queueSample) uint64 { return c.get(&s.Counters) })
		*c.in(&stats) = apitypes.Counter{Total: c.get(now), Details: details}
	}
	return &stats
}

// messageCounters are the counters of a message_stats object.
var messageCounters = []struct {
	name string
	in   func(*apitypes.MessageStats) *apitypes.Counter
	get  func(*figures.Counters) uint64
}{
	{"ack", func(s *apitypes.MessageStats) *apitypes.Counter { return &s.Ack }, func(c *figures.Counters) uint64 { return c.Ack }},
	{"confirm", func(s *apitypes.MessageStats) *apitypes.Counter { return &s.Confirm }, func(c *figures.Counters) uint64 { return c.Confirm }},
	{"deliver", func(s *apitypes.MessageStats) *apitypes.Counter { return &s.Deliver }, func(c *figures.Counters) uint64 { return c.Deliver }},
	{"deliver_get", func(s *apitypes.MessageStats) *apitypes.Counter { return &s.DeliverGet }, (*figures.Counters).DeliverGet},
	{"deliver_no_ack", func(s *apitypes.MessageStats) *apitypes.Counter { return &s.DeliverNoAck }, func(c *figures.Counters) uint64 { return c.DeliverNoAck }},
	{"drop_unroutable", func(s *apitypes.MessageStats) *apitypes.Counter { return &s.DropUnroutable }, func(c *figures.Counters) uint64 { return c.DropUnroutable }},
	{"get", func(s *apitypes.MessageStats) *apitypes.Counter { return &s.Get }, func(c *figures.Counters) uint64 { return c.Get }},
	{"get_empty", func(s *apitypes.MessageStats) *apitypes.Counter { return &s.GetEmpty }, func(c *figures.Counters) uint64 { return c.GetEmpty }},
	{"get_no_ack", func(s *apitypes.MessageStats) *apitypes.Counter { return &s.GetNoAck }, func(c *figures.Counters) uint64 { return c.GetNoAck }},
	{"publish", func(s *apitypes.MessageStats) *apitypes.Counter { return &s.Publish }, func(c *figures.Counters) uint64 { return c.Publish }},
	{"redeliver", func(s *apitypes.MessageStats) *apitypes.Counter { return &s.Redeliver }, func(c *figures.Counters) uint64 { return c.Redeliver }},
	{"return_unroutable", func(s *apitypes.MessageStats) *apitypes.Counter { return &s.ReturnUnroutable }, func(c *figures.Counters) uint64 { return c.ReturnUnroutable }},
}

// rate is two samples of T and the seconds between them.
type rate[T any] struct {
	before, after T
	seconds       float64
}

// of returns the per-second rate of one of T's counters. It returns 0 without two samples, or if
// the counter decreased because a queue was deleted and declared again.
func (r *rate[T]) of(get func(*T) uint64) apitypes.Rate {
	before, after := get(&r.before), get(&r.after)
	if r.seconds <= 0 || after < before {
		return 0
	}
	return apitypes.Rate(float64(after-before) / r.seconds)
}

func (r *rate[T]) sample(now T, seconds float64) {
	r.before, r.after, r.seconds = r.after, now, seconds
}

// traffic counts the bytes of a connection, or the messages of an exchange, in each direction.
type traffic struct{ in, out uint64 }

func trafficRates(r *rate[traffic]) (in, out apitypes.Rate) {
	return r.of(func(t *traffic) uint64 { return t.in }), r.of(func(t *traffic) uint64 { return t.out })
}

// sampled is an object's rate, with the number of the sampling round that last updated the rate. If
// that round is not the latest one, the object no longer exists.
type sampled[T any] struct {
	rate[T]
	round         uint64
	sampleHistory       // only for queues and the broker
	trend         trend // only for queues
}

// askedRounds is the number of rounds for which exchanges and channels are sampled after a request
// for their rates. They are sampled on demand because they can far outnumber other objects, and
// most brokers never get such a request. The first rates are available after two rounds.
const askedRounds = 60

// rates holds the last two samples of every counter that is shown with a rate.
// A round costs O(queues + connections), plus O(exchanges + channels) while they are sampled.
type rates struct {
	source   Source
	interval time.Duration
	begun    bool         // whether the first sample was taken; owned by the sampling goroutine
	asked    atomic.Int32 // remaining rounds of sampling exchanges and channels
	peers    peerTotals
	clients  *clientReports

	mu struct {
		sync.Mutex
		round       uint64
		at          time.Time
		tick        int64 // the last sample's time, in intervals since 1970
		whole       sampled[queueSample]
		total       rate[figures.Totals]
		queues      map[apitypes.QueueName]*sampled[queueSample]
		exchanges   map[apitypes.QueueName]*sampled[traffic]
		connections map[string]*sampled[traffic]
		channels    map[string]*sampled[figures.Counters]
		cluster     clusterHistory
		cases       clientCases
	}
}

func newRates(s Source, interval time.Duration) *rates {
	r := &rates{source: s, interval: interval, clients: &clientReports{source: s}}
	r.mu.cluster.vhosts = map[string]*activity{}
	r.peers.records = map[apitypes.QueueName][]peerTotal{}
	r.mu.queues = map[apitypes.QueueName]*sampled[queueSample]{}
	r.mu.exchanges = map[apitypes.QueueName]*sampled[traffic]{}
	r.mu.connections = map[string]*sampled[traffic]{}
	r.mu.channels = map[string]*sampled[figures.Counters]{}
	return r
}

// readyPoll is how often a starting broker tries to take its first sample. It tries often, because
// it must learn the queues' totals before it becomes their leader again.
const readyPoll = 100 * time.Millisecond

// run samples until ctx ends. All brokers sample at the same wall-clock times, so that their
// histories can be summed.
func (r *rates) run(ctx context.Context) {
	for {
		now := time.Now()
		r.sample(ctx, now)
		wait := time.Until(now.Truncate(r.interval).Add(r.interval))
		if !r.begun {
			wait = readyPoll
		} else if wait <= 0 { // Pause after a slow round.
			wait = r.interval
		}
		if base.Sleep(ctx, wait) != nil {
			return
		}
	}
}

// sample takes one sample of every counter. It does nothing until the broker has become ready.
func (r *rates) sample(ctx context.Context, now time.Time) {
	if !r.begun && r.source.Ready() != nil {
		return
	}
	r.begun = true
	total, connections := r.source.Totals(nil), r.source.Connections()
	var exchanges []apitypes.Exchange
	var channels []apitypes.Channel
	if r.asked.Load() > 0 {
		r.asked.Add(-1)
		exchanges, channels = r.source.Exchanges(), r.source.Channels()
		r.peers.keepOnly(exchanges)
	}
	var news clientNews
	var collecting sync.WaitGroup
	collecting.Go(func() { news = r.clients.collect(ctx, now) })
	queues := r.source.Queues() // Fetch queues last: waiting for a silent leader would distort the other rates.
	setQueues(&total, r.source.Totals(queues))
	collecting.Wait()
	vhosts := make(map[string]bool)
	for _, v := range read(r.source, (*topology.State).Vhosts) {
		vhosts[v.Name] = true
	}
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
	m.whole.sample(queueSample{Counters: total.Counters, ready: total.MessagesReady, unacked: total.MessagesUnacked, delayed: total.MessagesDelayed}, seconds)
	m.whole.add(m.tick, &m.whole.rate)
	m.cluster.add(m.tick, seconds, queues, &news)
	m.cluster.keepOnly(vhosts)
	m.cases = newClientCases(news.cases)
	for i := range queues {
		r.sampleQueue(&queues[i], now, seconds)
	}
	for i := range exchanges {
		x := &exchanges[i]
		sampleInto(m.exchanges, x.Key(), traffic{x.MessageStats.PublishIn, x.MessageStats.PublishOut}, seconds, m.round)
	}
	for i := range channels {
		sampleInto(m.channels, channels[i].Name, channels[i].Counters, seconds, m.round)
	}
	for i := range connections {
		c := &connections[i]
		sampleInto(m.connections, c.Name, traffic{c.BytesIn, c.BytesOut}, seconds, m.round)
	}
	forget(m.queues, m.round)
	trim(m.queues, m.tick, maxHistoryBytes)
	forget(m.exchanges, m.round)
	forget(m.channels, m.round)
	forget(m.connections, m.round)
}

// sampleQueue records a queue's numbers, and its reasons for attention. REQUIRES: mu held.
func (r *rates) sampleQueue(q *apitypes.Queue, now time.Time, seconds float64) {
	m, sample := &r.mu, newQueueSample(q)
	sample.needs = attentionOf(q, now) | m.cases.attentionOf(q)
	s := sampleInto(m.queues, q.Key(), sample, seconds, m.round)
	s.after.known = knownRatesOf(&s.rate, m.round == 1 && len(q.Members) > 1 && q.Publish > 0)
	if s.trend.add(now, q.Backlog()) {
		s.after.needs |= growing
	}
	if s.after.discards = s.before.discards; s.after.discards == nil && q.Discarded.Sum() > 0 {
		s.after.discards = &discards{}
		if m.round == 1 && len(q.Members) > 1 { // This broker has just started. The counts of other brokers may be old.
			s.after.discards.total = q.Discarded
		}
	}
	if s.after.discards != nil && s.after.discards.add(now, q) {
		s.after.needs |= discarding
	}
	s.add(m.tick, &s.rate)
}

// queueSample holds the sampled numbers of a queue.
type queueSample struct {
	figures.Counters
	ready, unacked   uint64
	delayed          uint64
	bytes, consumers uint64 // not kept in the history
	oldest           time.Time
	needs            attention
	discards         *discards // nil until the queue discards a message; shared by its samples, and guarded by rates.mu
	brokenExchange   *apitypes.Case
	getsDeadLetters  bool
	stale            bool       // the leader did not answer, so the counters are the last known ones
	known            knownRates // the rates that can be computed since the previous sample
	epoch            uint64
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
	s.ready, s.unacked, s.delayed = s.ready+other.ready, s.unacked+other.unacked, s.delayed+other.delayed
	s.bytes, s.consumers = s.bytes+other.bytes, s.consumers+other.consumers
	s.known = max(s.known, other.known)
}

// vhosts returns the sum of the queue samples for each vhost.
func (r *rates) vhosts() map[string]rate[queueSample] {
	r.mu.Lock()
	defer r.mu.Unlock()
	sums := make(map[string]rate[queueSample])
	for name, q := range r.mu.queues {
		sum := sums[name.Vhost]
		sum.after.add(q.after)
		if q.seconds > 0 {
			sum.before.add(q.before)
			sum.seconds = q.seconds
		}
		sums[name.Vhost] = sum
	}
	return sums
}

func newQueueSample(q *apitypes.Queue) queueSample {
	return queueSample{
		Counters: q.Counters, ready: q.Ready, unacked: q.Unacked, delayed: q.Delayed, bytes: q.Bytes, consumers: uint64(q.Consumers), oldest: q.Oldest,
		stale: q.Stale, epoch: q.Epoch, brokenExchange: q.BrokenExchange, getsDeadLetters: q.GetsDeadLetters,
	}
}

// change returns the per-second change of one of T's numbers, which may be negative.
func (r *rate[T]) change(get func(*T) uint64) apitypes.Rate {
	if r.seconds <= 0 {
		return 0
	}
	return apitypes.Rate(float64(int64(get(&r.after)-get(&r.before))) / r.seconds)
}

// sampleInto records a sample under the given key. A new key has no rate yet, because the period
// that its first sample covers is unknown.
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
	maps.DeleteFunc(m, func(_ K, s *sampled[T]) bool { return s.round != round })
}

func (r *rates) total() rate[figures.Totals] {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.total
}

func (r *rates) queue(q *apitypes.Queue, w windows) recent {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.mu.queues[q.Key()]
	if s == nil { // The queue is not sampled yet: use its current numbers as its history.
		s = &sampled[queueSample]{rate: rate[queueSample]{after: newQueueSample(q)}, sampleHistory: sampleHistory{since: r.mu.tick}}
	}
	return r.recentOf(s, w)
}

func (r *rates) whole(w windows) recent {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.recentOf(&r.mu.whole, w)
}

func (r *rates) exchange(name apitypes.QueueName) rate[traffic] {
	r.asked.Store(askedRounds)
	return rateOf(r, r.mu.exchanges, name)
}

func (r *rates) connection(name string) rate[traffic] { return rateOf(r, r.mu.connections, name) }

func (r *rates) channel(name string) rate[figures.Counters] {
	r.asked.Store(askedRounds)
	return rateOf(r, r.mu.channels, name)
}

// rateOf returns the rate for key, or zero if it isn't known yet. The maps are never replaced, so
// callers may pass them without holding mu.
func rateOf[K comparable, T any](r *rates, m map[K]*sampled[T], key K) rate[T] {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := m[key]; s != nil {
		return s.rate
	}
	return rate[T]{}
}
