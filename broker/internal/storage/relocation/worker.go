package relocation

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/room"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/replicate"
)

// scanInterval is how often the worker checks for relocated queues whose messages must still be
// carried (moved) to the new group.
const scanInterval = time.Second

// Config holds a Worker's dependencies.
type Config struct {
	Self string // the broker's name
	// Clock gives the date. It may be nil.
	Clock *clustertime.Clock
	// View runs f with the local topology.
	View func(f func(*topology.State))
	// Await waits until a condition holds in the local topology.
	Await func(context.Context, func(*topology.State) bool) error
	// Gateway returns this broker's gateway to a group.
	Gateway func(entry.GroupID) *gateway.Client
	// Bodies returns a reader of message bodies for one goroutine.
	Bodies func(context.Context) Bodies
	Room   *room.Gate // may be nil
	// Quorum returns the ack quorum for a queue's carried messages.
	Quorum func(*topology.Queue) replicate.Quorum
	// CheckFlushed reports whether every broker has finished the publishes that it routed before the
	// topology entry with the given index. It may block.
	CheckFlushed func(index uint64) bool
	// Finish records in the topology that no message of a queue is left in the queue's former group.
	Finish func(context.Context, *topology.Queue) error
	// Keep is the minimum time for which a former group keeps a queue after the switch. During that time, a broker's own
	// publishes, such as dead letters, can still reach the group that they were routed to. Zero means
	// a minute.
	Keep   time.Duration
	Logger *slog.Logger
}

// Bodies reads message bodies.
type Bodies interface {
	// Content returns a message, which is valid until the next call.
	Content(entry.GroupID, entry.Ref) (entry.Content, error)
	// Session returns the entry.Identity.Session of a message.
	Session(entry.GroupID, entry.Ref) (entry.SessionID, error)
	// Release frees the buffers that are kept between calls.
	Release()
}

// Worker carries messages out of the groups that this broker leads.
type Worker struct {
	config Config
	wake   chan struct{}

	mu struct {
		sync.Mutex
		carriers map[entry.QueueID]*carrier
	}
	running sync.WaitGroup
}

// New returns a worker. Call Run to start it.
func New(c Config) *Worker {
	c.Keep = cmp.Or(c.Keep, time.Minute)
	w := &Worker{config: c, wake: make(chan struct{}, 1)}
	w.mu.carriers = make(map[entry.QueueID]*carrier)
	return w
}

// Wake wakes the worker to check for relocated queues. Safe from any goroutine.
func (w *Worker) Wake() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// Run is the worker's goroutine. It ends with ctx.
func (w *Worker) Run(ctx context.Context) {
	defer w.running.Wait()
	isRelocating := func(s *topology.State) bool { return len(s.Registry().Relocating()) > 0 }
	for ctx.Err() == nil {
		if !w.scan(ctx) {
			if w.config.Await(ctx, isRelocating) != nil {
				return
			}
			continue
		}
		select {
		case <-w.wake:
		case <-time.After(scanInterval):
		case <-ctx.Done():
		}
	}
}

// scan starts a carrier (a goroutine that moves the messages) for each relocated queue, and stops
// the carriers of ended relocations, and of groups that this broker no longer leads. It reports whether any
// queue is being relocated.
func (w *Worker) scan(ctx context.Context) (busy bool) {
	var relocating []*topology.Queue
	w.config.View(func(s *topology.State) { relocating = s.Registry().Relocating() })
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.mu.carriers {
		if !w.leads(c.queue.Former) || !c.isCurrent() {
			c.stop()
		}
	}
	for _, q := range relocating {
		if q.Former == 0 || w.mu.carriers[q.ID] != nil || !w.leads(q.Former) {
			continue
		}
		c := newCarrier(w, q, switchedAt(q, w.config.Clock.Date()))
		w.mu.carriers[q.ID] = c
		w.running.Go(func() {
			c.run(ctx)
			w.mu.Lock()
			defer w.mu.Unlock()
			delete(w.mu.carriers, q.ID)
		})
	}
	return len(relocating) > 0
}

// switchedAt returns when a queue switched groups. The topology stores that time, so that a new leader of the
// former group doesn't wait for Config.Keep again. A switch below topology.HoldEpochLevel has no time.
func switchedAt(q *topology.Queue, date time.Time) time.Time {
	ago := date.Sub(time.Unix(0, q.Stepped))
	if q.Stepped == 0 || ago < 0 {
		ago = 0
	}
	return time.Now().Add(-ago)
}

func (w *Worker) leads(g entry.GroupID) bool {
	leader, _ := w.config.Gateway(g).Known()
	return leader == w.config.Self
}

// Drain stops all carriers and waits until they have finished or ctx ends. Without this, the messages
// that a carrier holds would be marked as redelivered, although no client has seen them.
func (w *Worker) Drain(ctx context.Context) {
	w.mu.Lock()
	var ended []chan struct{}
	for _, c := range w.mu.carriers {
		c.stop()
		ended = append(ended, c.ended)
	}
	w.mu.Unlock()
	for _, c := range ended {
		select {
		case <-c:
		case <-ctx.Done():
			return
		}
	}
}
