package bridge

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Config describes the bridges of one vhost.
type Config struct {
	Vhost   string
	Attempt *link.Attempt
	// DialOld and DialHere connect to the vhost at the old broker and in this cluster.
	DialOld, DialHere func(context.Context) (*pumps.End, error)
	// Mode is the mode at the start.
	Mode Mode
	// Ordered names the queues that pass messages one way only.
	Ordered []string
	// DeliveryLimit returns a queue's delivery limit, or 0 if neither side is known to have one.
	DeliveryLimit func(*topology.Queue) int64
	// HasDeadNode reports whether the old broker has lost a node, and has requeued the messages of its consumers.
	HasDeadNode func() bool
	// Stored returns the counts from which a queue starts. It must not block.
	Stored func(queue string) Counts
	// Store returns once the result of a new call of Bridges.ToStore is committed. Writes of a queue's
	// counts must not overtake one another. Several goroutines call Store at once.
	Store func(ctx context.Context, queue string) error
	// Rewrite, if not nil, may change a message before it is published. Several goroutines call it at once.
	Rewrite func(queue string, toOld bool, out *pumps.Outgoing)

	// Poll is the pause between two sweeps over the queues.
	Poll time.Duration
	// Turn is how long a queue must pass no message before it may change its direction. It is also how
	// long a busy queue keeps a channel for which other queues wait.
	Turn time.Duration
	// MaxPause is the longest pause after a queue has failed. The pause starts at Poll, and doubles.
	MaxPause time.Duration
}

// Bridges runs the bridges of one vhost. Its methods are safe from any goroutine.
type Bridges struct {
	config Config
	wake   chan struct{}
	mu     struct {
		sync.Mutex
		mode    Mode
		queues  []*queue // sorted by name; the slice is replaced, never changed
		problem string
	}
}

// New returns bridges that do nothing until Run is called.
func New(config Config) *Bridges {
	b := &Bridges{config: config, wake: make(chan struct{}, 1)}
	b.mu.mode = config.Mode
	b.list()
	return b
}

// SetMode changes the mode, and starts a sweep.
func (b *Bridges) SetMode(mode Mode) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.mu.mode == mode {
		return
	}
	b.mu.mode = mode
	select {
	case b.wake <- struct{}{}:
	default:
	}
}

func (b *Bridges) mode() Mode {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.mode
}

// Status returns the state of each bridged queue, sorted by name. The problem says why the vhost has no
// connection, or is "".
func (b *Bridges) Status() (queues []Status, problem string) {
	b.mu.Lock()
	list, problem := b.mu.queues, b.mu.problem
	b.mu.Unlock()
	for _, q := range list {
		queues = append(queues, q.status())
	}
	return queues, problem
}

// find returns nil if a queue has no bridge.
func (b *Bridges) find(name string) *queue {
	b.mu.Lock()
	list := b.mu.queues
	b.mu.Unlock()
	if i, found := slices.BinarySearchFunc(list, name, func(q *queue, name string) int { return strings.Compare(q.name, name) }); found {
		return list[i]
	}
	return nil
}

// HasWorker reports whether a queue has a worker, even one that is stopping.
func (b *Bridges) HasWorker(name string) bool {
	q := b.find(name)
	return q != nil && q.worker() != nil
}

// ToStore returns the counts that the next attempt must start from. While messages pass, Twice is ahead
// of the live count. So the stored bound still holds if this broker is killed.
func (b *Bridges) ToStore(name string) (counts Counts, found bool) {
	q := b.find(name)
	if q == nil {
		return Counts{}, false
	}
	q.locked(func() {
		counts = q.statusLocked().Counts
		counts.Twice = max(counts.Twice, q.mu.reserved)
	})
	return counts, true
}

// setProblem records why the vhost has no connection, and logs a new reason.
func (b *Bridges) setProblem(problem string) {
	b.mu.Lock()
	isNew := problem != "" && problem != b.mu.problem
	b.mu.problem = problem
	b.mu.Unlock()
	if isNew {
		b.config.Attempt.Config.Logger.Warn("the bridges of a vhost have no connection", "vhost", b.config.Vhost, "err", problem)
	}
}

// Run passes messages until ctx ends. It reconnects by itself, and returns after its last worker has
// ended.
func (b *Bridges) Run(ctx context.Context) {
	backoff := base.Backoff{Min: b.config.Poll, Max: max(b.config.Turn, b.config.Poll)}
	for pause := backoff.Min; ; pause = backoff.After(pause) {
		start := time.Now()
		err := b.runSession(ctx)
		if ctx.Err() != nil {
			return
		}
		b.setProblem(err.Error())
		if time.Since(start) > b.config.MaxPause {
			pause = backoff.Min
		}
		if base.Sleep(ctx, pause) != nil {
			return
		}
	}
}

// isBridged reports whether a queue of this cluster gets a bridge.
func isBridged(q *topology.Queue) bool {
	return q != nil && !q.IsTemporary() && !q.IsStream() && !pumps.IsHelper(q.Name)
}

// list brings the list of queues up to date with the topology, and returns the list. A deleted queue
// stays in the list until its worker has ended. Only one goroutine may call list at a time.
func (b *Bridges) list() []*queue {
	var records []*topology.Queue
	b.config.Attempt.Config.Metadata.View(func(s *topology.State) { records = s.Queues(b.config.Vhost) })
	b.mu.Lock()
	list := b.mu.queues
	b.mu.Unlock()
	known := make(map[string]*queue, len(list))
	for _, q := range list {
		known[q.name], q.record = q, nil
	}
	for _, record := range records {
		if !isBridged(record) {
			continue
		}
		if known[record.Name] == nil {
			known[record.Name] = newQueue(record.Name, slices.Contains(b.config.Ordered, record.Name), b.config.Stored(record.Name))
		}
		known[record.Name].record = record
	}
	list = make([]*queue, 0, len(known))
	for _, q := range base.InKeyOrder(known) {
		if q.record != nil || q.worker() != nil {
			list = append(list, q)
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.queues = list
	return list
}
