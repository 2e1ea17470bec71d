package sampling

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// DefaultInterval is the time between two rounds, the same as RabbitMQ's.
const DefaultInterval = 5 * time.Second

// Source provides the numbers that are sampled. Its methods are called concurrently.
type Source interface {
	// Ready returns nil while the broker serves clients. The first round waits for that.
	Ready() error
	// View runs f on the topology, under a read lock.
	View(f func(*topology.State))
	// Totals returns the broker's totals. The sums over queues cover only the given queues.
	Totals([]apitypes.Queue) figures.Totals
	Queues() []apitypes.Queue
	// QueueNames returns the same slice while the topology stays the same. Describe omits deleted queues.
	QueueNames() []apitypes.QueueName
	Describe([]apitypes.QueueName) []apitypes.Queue
	// ChangedQueues returns the queues whose counts may have changed since its last call. One goroutine calls it.
	ChangedQueues() []apitypes.QueueName
	Exchanges() []apitypes.Exchange
	Connections() []apitypes.Connection
	Channels() []apitypes.Channel
	// VhostCounters returns the counters of this broker's clients, by vhost.
	VhostCounters() map[string]figures.Counters
	// ClientCases returns the cases among this broker's clients that need attention. It is called once
	// in each round.
	ClientCases(now time.Time) apitypes.ClientCases
}

// Config configures a Sampler.
type Config struct {
	Source Source
	// AskReports returns the result of Sampler.ClientReport on each of the other running brokers, by name.
	// The report is nil if the broker sent none. A round waits for AskReports, so it needs a timeout.
	AskReports func(context.Context) map[string]*ClientReport
	// Interval is the time between two rounds. 0 means DefaultInterval.
	Interval time.Duration
}

// Sampler holds the last two samples of every counter that is shown with a rate, and the histories.
// A round costs O(busy queues + connections), plus O(exchanges + channels) while they are sampled.
type Sampler struct {
	source   Source
	interval time.Duration
	begun    bool         // whether the first sample was taken; owned by the sampling goroutine
	demanded atomic.Int32 // remaining rounds of sampling exchanges and channels
	peers    PeerTotals
	clients  clientReports
	choice   queueChoice

	cancel context.CancelFunc // nil before Start
	done   sync.WaitGroup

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

// New returns a Sampler that has no samples yet.
func New(c Config) *Sampler {
	if c.Interval <= 0 {
		c.Interval = DefaultInterval
	}
	s := &Sampler{source: c.Source, interval: c.Interval, clients: clientReports{source: c.Source, ask: c.AskReports}}
	s.peers.records = map[apitypes.QueueName][]peerTotal{}
	s.mu.cluster.vhosts = map[string]*activity{}
	s.mu.queues = map[apitypes.QueueName]*sampled[queueSample]{}
	s.mu.exchanges = map[apitypes.QueueName]*sampled[traffic]{}
	s.mu.connections = map[string]*sampled[traffic]{}
	s.mu.channels = map[string]*sampled[figures.Counters]{}
	return s
}

// Start samples in the background until Stop.
func (s *Sampler) Start() {
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	s.done.Go(func() { s.run(ctx) })
}

// Stop ends the sampling, and waits for the current round. It is idempotent. The samples stay readable.
func (s *Sampler) Stop() {
	if s.cancel != nil {
		s.cancel()
	}
	s.done.Wait()
}

// readyPoll is how often a starting broker tries to take its first sample. It tries often, because
// it must learn the queues' totals before it becomes their leader again.
const readyPoll = 100 * time.Millisecond

// run samples until ctx ends. All brokers sample at the same wall-clock times, so that their
// histories can be summed.
func (s *Sampler) run(ctx context.Context) {
	for {
		now := time.Now()
		s.Sample(ctx, now)
		wait := time.Until(now.Truncate(s.interval).Add(s.interval))
		if !s.begun {
			wait = readyPoll
		} else if wait <= 0 { // Pause after a slow round.
			wait = s.interval
		}
		if base.Sleep(ctx, wait) != nil {
			return
		}
	}
}

// demandRounds is the number of rounds for which Demand lasts.
const demandRounds = 60

// Demand makes the next rounds sample exchanges and channels too. They are sampled on demand because they
// can far outnumber other objects, and most brokers never get a request for their rates. The first rates are
// available after two rounds.
func (s *Sampler) Demand() { s.demanded.Store(demandRounds) }

// reading holds the numbers of one round.
type reading struct {
	total       figures.Totals
	queues      []apitypes.Queue
	names       []apitypes.QueueName // see readQueues
	connections []apitypes.Connection
	exchanges   []apitypes.Exchange // only on demand
	channels    []apitypes.Channel  // only on demand
	news        clientNews
	vhosts      map[string]bool // the vhosts that exist
}

// Sample takes one round. It does nothing until the broker has become ready. REQUIRES: no other round is
// running, so don't call it after Start.
func (s *Sampler) Sample(ctx context.Context, now time.Time) {
	if !s.begun && s.source.Ready() != nil {
		return
	}
	s.begun = true
	s.record(s.read(ctx, now), now)
}

// read gathers a round's numbers. It may wait for other brokers, so it must not hold mu.
func (s *Sampler) read(ctx context.Context, now time.Time) *reading {
	r := &reading{total: s.source.Totals(nil), connections: s.source.Connections(), vhosts: make(map[string]bool)}
	if s.demanded.Load() > 0 {
		s.demanded.Add(-1)
		r.exchanges = s.source.Exchanges()
		r.channels = s.source.Channels()
		s.peers.keepOnly(r.exchanges)
	}
	var collecting sync.WaitGroup
	collecting.Go(func() { r.news = s.clients.collect(ctx, now) })
	r.queues, r.names = s.readQueues() // Fetch queues last: waiting for a silent leader would distort the other rates.
	collecting.Wait()
	s.source.View(func(state *topology.State) {
		for _, v := range state.Vhosts() {
			r.vhosts[v.Name] = true
		}
	})
	return r
}

// record stores a round's numbers, and forgets the objects that the round did not find.
func (s *Sampler) record(r *reading, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := &s.mu
	seconds := 0.0
	if m.round > 0 {
		seconds = now.Sub(m.at).Seconds()
	}
	m.round++
	m.at = now
	m.tick = now.UnixNano() / int64(s.interval)

	m.cases = newClientCases(r.news.cases) // recordQueue reads them.
	s.recordQueues(r, now, seconds)
	t := &r.total
	m.total.sample(*t, seconds)
	whole := queueSample{Counters: t.Counters, ready: t.MessagesReady, unacked: t.MessagesUnacked, delayed: t.MessagesDelayed}
	m.whole.sample(whole, seconds)
	m.whole.add(m.tick, &m.whole.rate)
	m.cluster.add(m.tick, seconds, s.choice.sums, &r.news)
	m.cluster.keepOnly(r.vhosts)
	for i := range r.exchanges {
		x := &r.exchanges[i]
		sampleInto(m.exchanges, x.Key(), traffic{x.MessageStats.PublishIn, x.MessageStats.PublishOut}, seconds, m.round)
	}
	for i := range r.channels {
		sampleInto(m.channels, r.channels[i].Name, r.channels[i].Counters, seconds, m.round)
	}
	for i := range r.connections {
		c := &r.connections[i]
		sampleInto(m.connections, c.Name, traffic{c.BytesIn, c.BytesOut}, seconds, m.round)
	}

	forget(m.exchanges, m.round)
	forget(m.channels, m.round)
	forget(m.connections, m.round)
	if len(s.choice.restless) > 0 { // Otherwise no history has grown.
		trim(m.queues, m.tick, maxHistoryBytes)
	}
}

// Totals returns the broker's totals of the last round.
func (s *Sampler) Totals() figures.Totals {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.total.after
}

// SetQueueSums copies into t only those totals that are sums over all queues.
func SetQueueSums(t *figures.Totals, from figures.Totals) {
	t.Queues = from.Queues
	t.MessagesReady = from.MessagesReady
	t.MessagesUnacked = from.MessagesUnacked
	t.MessagesDelayed = from.MessagesDelayed
	t.MessagesBytes = from.MessagesBytes
}
