package deadletter

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/room"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/traces"
	"github.com/mirrormq/mirrormq/log"
)

const (
	// lookupSize is how many messages of a job are looked up at a time. For the job's remaining messages,
	// the worker keeps only id ranges.
	lookupSize = 16 << 10
	// waitingLookupSize replaces lookupSize for a job that has waited for room, because it may soon wait again.
	waitingLookupSize = 1 << 10
	// submitBytes is about how many bytes of dead letters are submitted together.
	submitBytes = 256 << 10
)

// Worker dead-letters the messages of all groups that this broker leads. It has two
// goroutines: one handles jobs, and the other refreshes the topology when jobs need a refresh.
type Worker struct {
	config Config
	// topologyReady is closed by the method TopologyReady.
	topologyReady chan struct{}

	mu struct {
		sync.Mutex
		stopped    bool
		handles    uint64                     // incremented whenever all routed dead letters have been submitted
		handling   bool                       // some dead letters may be routed but not yet submitted
		lastNumber uint64                     // number of the job most recently passed to Worker.Take
		backlogs   map[entry.QueueID]*backlog // one for each queue with unfinished jobs
		runnable   []*backlog                 // backlogs whose next job is not blocked
		windows    []*groupWindow
		// refreshed is the number of the last job that arrived before the latest refresh of the topology
		// began. staleTopology blocks the jobs that need a later refresh.
		refreshed        uint64
		staleTopology    blocker
		relocatingTarget blocker
		// noRoom only names a reason. Config.Room keeps the backlogs that wait for it.
		noRoom blocker
	}
	changed sync.Cond   // signals any change in mu
	awaited atomic.Bool // AwaitRouted is waiting for the counter mu.handles to change
}

// Config holds the worker's dependencies.
type Config struct {
	// View runs f with the local topology.
	View func(f func(*topology.State))
	// Refresh waits until the local topology has all changes committed before the call.
	Refresh func(context.Context) error
	// MayLag reports whether a dead letter needs a refresh even if it has a route.
	MayLag func() bool
	// Gateway returns this broker's gateway to a group, or nil.
	Gateway func(entry.GroupID) *gateway.Client
	// CopyToMissed gives dead letters that a history has stored to the queues that were bound since their routing. It
	// must not block. The callback gets an error only if the broker stops.
	CopyToMissed func(_ []topology.Entrant, done func(error))
	Bodies       bodyReader
	Room         *room.Gate // may be nil
	// Now returns the time to record in x-death. Default: time.Now.
	Now    func() time.Time
	Logger *slog.Logger
	Tap    *traces.Tap // may be nil
}

// bodyReader reads the bodies of messages. It is not safe for concurrent use.
type bodyReader interface {
	// Content returns a message, which is valid until the next call.
	Content(entry.GroupID, entry.Ref) (entry.Content, error)
	// Release frees the buffers that are kept between calls.
	Release()
}

// New returns a worker. Call Run to start it.
func New(c Config) *Worker {
	w := &Worker{config: c, topologyReady: make(chan struct{})}
	if w.config.Now == nil {
		w.config.Now = time.Now
	}
	w.mu.backlogs = make(map[entry.QueueID]*backlog)
	w.changed.L = &w.mu
	return w
}

// TopologyReady signals that the local topology has caught up since this broker started. The worker
// is idle until then, because a restarted broker may become a leader at once. A worker that started
// earlier would drop dead letters for queues that the broker doesn't know yet. Call TopologyReady
// only once.
func (w *Worker) TopologyReady() { close(w.topologyReady) }

// IsTopologyReady reports whether TopologyReady was called. Any goroutine may call it.
func (w *Worker) IsTopologyReady() bool { return base.IsClosed(w.topologyReady) }

// Take hands a job to the worker. It never blocks, so the caller must limit its unfinished jobs.
// Any goroutine may call it.
func (w *Worker) Take(j *Job) {
	w.mu.Lock()
	if w.mu.stopped {
		w.mu.Unlock()
		j.Done()
		return
	}
	w.mu.lastNumber++
	j.open, j.number, j.rest = 1, w.mu.lastNumber, slices.Clip(j.Ranges)
	w.enqueue(j)
	w.changed.Broadcast()
	w.mu.Unlock()
}

// Run handles jobs until ctx ends. The messages of unhandled jobs stay in their queues.
func (w *Worker) Run(ctx context.Context) {
	unhook := context.AfterFunc(ctx, func() {
		w.mu.Lock()
		w.mu.stopped = true
		w.changed.Broadcast()
		w.mu.Unlock()
	})
	defer unhook()
	select {
	case <-w.topologyReady:
	case <-ctx.Done():
	}
	var refreshing sync.WaitGroup
	defer refreshing.Wait()
	refreshing.Go(func() { w.refreshTopology(ctx) })
	for {
		j, stopped := w.next()
		if j == nil {
			return
		}
		var blocked *blocker
		if !stopped {
			var err error
			w.setHandling(true)
			if blocked, err = w.handle(ctx, j); err != nil && ctx.Err() == nil {
				w.config.Logger.Warn("dead messages stay in their queue", "id", j.Queue, "group", j.Source.ID(), "err", err)
			}
			w.setHandling(false)
		}
		if blocked != nil {
			w.block(j, blocked)
		} else {
			w.handled(j)
		}
	}
}

func (w *Worker) setHandling(handling bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.handling = handling
	w.mu.handles++
	w.awaited.Store(false)
	w.changed.Broadcast()
}

// AwaitRouted waits until all dead letters routed so far are submitted, or the worker stops. Those
// dead letters go to the groups that held their target queues at the time of routing.
func (w *Worker) AwaitRouted() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for now := w.mu.handles; w.mu.handling && w.mu.handles == now && !w.mu.stopped; {
		w.awaited.Store(true)
		w.changed.Wait()
	}
}

// handle submits the dead letters of a job, up to the first message that is blocked.
func (w *Worker) handle(ctx context.Context, j *Job) (*blocker, error) {
	if len(j.rest) == 0 || j.Cancelled() {
		return nil, nil
	}
	if blocked := w.findQueue(ctx, j); blocked != nil || j.record == nil {
		return blocked, nil
	}
	out := &deadLetters{job: j, strategy: strategyOf(j.record)}
	w.config.View(func(s *topology.State) { out.formatLevel = s.FormatLevel() })
	for len(j.rest) > 0 && !j.Cancelled() {
		lookup, rest := cutRanges(j.rest, j.lookupSize())
		messages, err := j.Source.Messages(ctx, j.Queue, lookup)
		if err != nil {
			return nil, err
		}
		for in, m := range batches(w.config.Bodies, j.Source.ID(), messages) {
			blocked, err := w.add(ctx, out, in, m)
			if blocked != nil {
				w.submit(out) // Earlier messages need not wait.
				j.rest = append(rangesFrom(lookup, m.ID), rest...)
				return blocked, nil
			}
			if err == errNoRecord {
				w.submit(out)
				return nil, nil
			}
			if err != nil {
				if _, there := j.Source.LastRecord(ctx, j.Queue); !there {
					return nil, nil
				}
				if errors.Is(err, log.ErrNotFound) {
					continue // The message was purged, or set aside as damaged.
				}
				w.config.Logger.Error("a dead message stays in its queue", "queue", j.record.Name, "vhost", j.record.Vhost,
					"message", uint64(m.ID), "err", err)
				continue
			}
			if awaited := w.awaited.Load(); awaited || out.size >= submitBytes {
				w.submit(out)
				out = &deadLetters{job: j, strategy: out.strategy, formatLevel: out.formatLevel}
				if awaited {
					w.setHandling(true)
				}
			}
		}
		j.rest = rest
	}
	w.submit(out)
	return nil, nil
}

// findQueue sets j.record, which stays nil if the job's messages are deleted, or their vhost is.
func (w *Worker) findQueue(ctx context.Context, j *Job) *blocker {
	// Check freshness before the lookup. In the opposite order, a refresh that ends between the two
	// steps would make a stale lookup appear fresh.
	fresh := w.isFresh(j)
	// A late broker may lack a binding or a policy. A source in memory goes by what it has, because such a
	// broker may lose that queue while it waits.
	if !fresh && w.config.MayLag() && j.Source.ID() < entry.Volatile {
		return &w.mu.staleTopology
	}
	w.config.View(func(s *topology.State) { j.record = s.QueueByID(j.Queue) })
	if j.record != nil {
		return nil
	}
	// The local topology lacks the queue. If the group still has it, there are two possible causes:
	// the queue is being deleted and the group is waiting for this job, or the topology is behind.
	var there bool
	if j.record, there = j.Source.LastRecord(ctx, j.Queue); j.record == nil && there && !fresh {
		return &w.mu.staleTopology
	}
	return nil
}
