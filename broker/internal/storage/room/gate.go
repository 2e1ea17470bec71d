package room

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

const (
	// sourceAllowance is how many bytes of one source may wait in its targets because they have passed an alarm.
	// totalAllowance is the same for all sources of a broker. One message may exceed either.
	sourceAllowance = 512 << 10
	totalAllowance  = 16 << 20
	// measureBytes is how many bytes may pass between two measurements. The broker copies messages so fast that
	// the periodic check of its alarms would come too late.
	measureBytes = 256 << 10
)

// Config holds a Gate's dependencies.
type Config struct {
	// Brokers returns the brokers whose alarms block publishers.
	Brokers func() []Broker
	// NextChange returns a channel that is closed when an alarm may have begun or ended.
	NextChange func() <-chan struct{}
	// Measure raises this broker's alarms at once if they are due.
	Measure func(context.Context)
	// BrokersOf returns the brokers that have a replica of a group.
	BrokersOf func(entry.GroupID) []string
	// Lengths returns how many messages each of some queues of a group has, in any state.
	Lengths func(context.Context, entry.GroupID, []entry.QueueID) ([]int, error)
	// OnWait is called when the result of Gate.Lacks has changed for a source. It must not block.
	OnWait func(Source)
}

// Gate decides whether the broker may store its own messages. It is safe for concurrent use. A nil Gate has
// room for all.
type Gate struct {
	config     Config
	alarms     atomic.Pointer[alarms]
	unmeasured atomic.Int64 // bytes that have passed since the last measurement
	hasFlows   atomic.Bool  // mu.flows is not empty
	firstFlow  base.Signal

	mu struct {
		sync.Mutex
		flows      map[Source]*flow
		unconsumed int // Invariant: the sum over the flows.
		round      int // see Gate.Run
	}
}

// alarms lists the brokers that have an alarm. It is outdated once the channel is closed.
type alarms struct {
	low     []Broker
	changed <-chan struct{}
}

// New returns a gate. Call Run to start it.
func New(c Config) *Gate {
	g := &Gate{config: c}
	g.mu.flows = make(map[Source]*flow)
	return g
}

// low returns the brokers that have an alarm.
func (g *Gate) low() []Broker {
	if a := g.alarms.Load(); a != nil && !base.IsClosed(a.changed) {
		return a.low
	}
	return g.readAlarms()
}

func (g *Gate) readAlarms() []Broker {
	a := &alarms{changed: g.config.NextChange()} // The channel comes first, so that no change is missed.
	a.low = slices.DeleteFunc(g.config.Brokers(), func(b Broker) bool { return b.Alarm == apitypes.NoAlarm })
	g.alarms.Store(a)
	return a.low
}

// Alarm describes an alarm, such as "b1 is low on disk", or returns "" if no broker has one.
func (g *Gate) Alarm() string {
	if low := g.low(); len(low) > 0 {
		return low[0].Alarm.At(low[0].Name)
	}
	return ""
}

// NextChange returns a channel that is closed when an alarm may have begun or ended.
func (g *Gate) NextChange() <-chan struct{} { return g.config.NextChange() }

// Await waits up to the given time until no broker has an alarm. It then returns the result of Alarm. Call it
// before each batch of messages.
func (g *Gate) Await(ctx context.Context, patience time.Duration) string {
	g.config.Measure(ctx)
	if g.Alarm() == "" {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	_ = base.Await(ctx, g.config.NextChange, func() bool { return g.Alarm() == "" }) // The result tells a timeout.
	return g.Alarm()
}

// Admit reports whether a message may be stored now. If so, the caller must store it. Otherwise the caller must keep
// the message at its source, and may call AfterRoom. Without an alarm, Admit takes no lock.
func (g *Gate) Admit(ctx context.Context, m *Message) bool {
	if g == nil {
		return true
	}
	if g.unmeasured.Add(int64(m.bytes())) >= measureBytes {
		g.unmeasured.Store(0)
		g.config.Measure(ctx)
	}
	lacks, isFinal := m.lack(g.low(), g.config.BrokersOf)
	if lacks == figures.LacksNothing || (m.IsUrgent && !isFinal) {
		return true
	}
	passes, isNews := g.takeAllowance(m, lacks, isFinal)
	if isNews {
		g.config.OnWait(m.From)
	}
	return passes
}

// Underway says that a source has begun to store an admitted message. The caller must call the returned function when
// that has ended. Meanwhile the source gets no allowance back, because a count of its targets would miss the message,
// and take it for consumed. A source needs this if it asks for more messages while many are being stored.
func (g *Gate) Underway(from Source) (arrived func()) {
	if g == nil {
		return func() {}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	f := g.mu.flows[from]
	if f == nil { // The source has met no alarm.
		return func() {}
	}
	f.underway++
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		f.underway--
		f.exactFrom = g.mu.round + 1 // The present round may have read its counts already.
	}
}

// Obstacle returns the resource that a message would take from a broker that is low on it.
func (g *Gate) Obstacle(m *Message) figures.Shortage {
	if g == nil {
		return figures.LacksNothing
	}
	lacks, _ := m.lack(g.low(), g.config.BrokersOf)
	return lacks
}

// takeAllowance also reports whether the result of Lacks has changed.
func (g *Gate) takeAllowance(m *Message, lacks figures.Shortage, isFinal bool) (passes, isNews bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	f := g.mu.flows[m.From]
	if f == nil {
		f = &flow{targets: make(map[Source]*target)}
		g.mu.flows[m.From] = f
		g.hasFlows.Store(true)
		g.firstFlow.Notify()
	}
	areCounted := f.addTargets(m)
	if areCounted && !isFinal && g.hasAllowance(f) {
		g.mu.unconsumed += f.pass(m)
		return true, false
	}
	isNews = f.lacks != lacks
	f.lacks, f.refusedAt = lacks, g.mu.round
	return false, isNews
}

// hasAllowance REQUIRES: mu held.
func (g *Gate) hasAllowance(f *flow) bool {
	return f.unconsumed < sourceAllowance && g.mu.unconsumed < totalAllowance
}

// AfterRoom calls retry once a source that Admit has refused should ask again. The callback must not block.
func (g *Gate) AfterRoom(from Source, retry func()) {
	g.mu.Lock()
	f := g.mu.flows[from]
	if f != nil {
		f.waiting = append(f.waiting, retry)
	}
	g.mu.Unlock()
	if f == nil { // The alarm has ended meanwhile.
		retry()
	}
}

// Lacks returns the resource for which a source waits. A source counts as waiting for two seconds after a refusal, and
// so also while its consumers set its pace.
func (g *Gate) Lacks(from Source) figures.Shortage {
	if g == nil || !g.hasFlows.Load() {
		return figures.LacksNothing
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if f := g.mu.flows[from]; f != nil {
		return f.lacks
	}
	return figures.LacksNothing
}
