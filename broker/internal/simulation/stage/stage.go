// Package stage is what the simulated clients share: the brokers' addresses, the queues, the ledger, the
// history, and the phases of a run. All of it lives in the bubble of the world's outside process.
package stage

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/world"
)

// The ports of every simulated broker. Clients log in as guest, with the password guest, to the vhost /.
const (
	AMQP     = 5672
	HTTP     = 15672
	STOMP    = 61613
	WebSTOMP = 15674
	MQTT     = 1883
	WebMQTT  = 15675
	Stream   = 5552
)

// ShortTimeout is the shortest publish timeout that a run gives its brokers.
const ShortTimeout = 2 * time.Second

// ShortestFailure is how long a connection waits for a refresh of the topology, before a partitioned broker fails
// its publishes. A later publish shares that wait, so this value leaves it some room.
const ShortestFailure = 400 * time.Millisecond

// Phase is a part of a run.
type Phase int

// The phases, in their order.
const (
	// Preparing has no faults. The troupes declare what they need.
	Preparing Phase = iota
	// Stormy has faults, and clients that misbehave.
	Stormy
	// Clearing begins no new faults, and clients behave. It lasts until the brokers are healthy.
	Clearing
	// Calm has healthy brokers. It lasts until every actor has called Actor.Progress. Publishers go on, and
	// a client keeps a connection that seems healthy, so that a stuck one fails the run.
	Calm
	// Ending lasts until every actor has returned. Publishers stop. An actor with a queue of its own
	// empties it first. The run then empties the shared queues, and the ledger judges.
	Ending
)

// Troupe is one kind of clients.
type Troupe struct {
	Name string
	// Events are the rare events that its actors count with Actor.Reach. A long run must reach them all.
	Events []Event
	// Prepare, unless it is nil, runs before the faults begin. It may add queues and routes.
	Prepare func(a *Actor) error
	// Cast starts the actors with Stage.Play, when the faults begin. The given actor only supplies chance.
	Cast func(a *Actor)
}

// Event names a rare event.
type Event string

// Broker is a broker's name and IP address.
type Broker struct{ Name, Host string }

// Stage is the setting of one run.
type Stage struct {
	World   *world.World
	Ledger  *ledger.Ledger
	History *History
	// Doubt says that the client's next promise is of a rare and fragile kind. The run may cut the power then.
	Doubt func()
	// Commits says that the client sends a commit to the named broker. The run may aim a fault at it.
	Commits func(broker string)
	// Pace doesn't change after Preparing.
	Pace Pace
	// MovesQueues says that queues move between the groups all through the storm, the troupes' own ones too.
	MovesQueues bool

	// Brokers lists every broker that may run at some time. The other lists don't change after Preparing.
	Brokers []Broker
	// Queues and Streams are durable, and shared by all troupes. The run empties and reads them at its end.
	Queues, Streams []*ledger.Queue
	Routes          []*ledger.Route

	ctx    context.Context
	cancel context.CancelFunc
	seed   uint64

	mu       sync.Mutex
	phase    Phase
	actors   []*Actor
	names    int
	faults   int
	badDisks []string
	reached  map[Event]int
	running  sync.WaitGroup
}

// New returns a stage without brokers and queues. The ledger calls onPromise after each promise.
func New(w *world.World, seed uint64, onPromise func()) *Stage {
	s := &Stage{World: w, seed: seed, reached: map[Event]int{}}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.History = &History{now: w.Now}
	s.Ledger = ledger.New(ledger.Config{Now: w.Now, Tell: s.History.Tell, Broken: s.History.Fail, OnPromise: onPromise})
	return s
}

// NewActor returns an actor that the run doesn't wait for. Its name is the role with a number.
func (s *Stage) NewActor(role string) *Actor {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.names++
	return &Actor{Stage: s, Name: fmt.Sprintf("%s-%d", role, s.names), random: rand.New(rand.NewPCG(s.seed, uint64(100+s.names)))}
}

// Play runs a client until it returns. It should reconnect while Actor.Working is true.
func (s *Stage) Play(role string, play func(*Actor)) {
	a := s.NewActor(role)
	s.mu.Lock()
	s.actors = append(s.actors, a)
	s.mu.Unlock()
	s.running.Go(func() {
		defer a.returned.Store(true)
		play(a)
	})
}

// Phase returns the present phase.
func (s *Stage) Phase() Phase {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.phase
}

// Begin starts a phase.
func (s *Stage) Begin(p Phase) {
	s.History.Note("the phase %s begins", [...]string{"Preparing", "Stormy", "Clearing", "Calm", "Ending"}[p])
	s.mu.Lock()
	defer s.mu.Unlock()
	s.phase = p
}

// Stuck names the actors that keep the present phase, Calm or Ending, from ending.
func (s *Stage) Stuck() (names []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range s.actors {
		if !a.returned.Load() && (s.phase == Ending || !a.progressed.Load()) {
			names = append(names, a.Name)
		}
	}
	return names
}

// Context ends when the run is over, also after a failure. All sockets of the actors close then, and
// every goroutine of an actor must return.
func (s *Stage) Context() context.Context { return s.ctx }

// Close ends the run, and waits for the actors.
func (s *Stage) Close() {
	s.cancel()
	s.running.Wait()
}

// Fault records that a broker is killed, paused or partitioned.
func (s *Stage) Fault(format string, args ...any) {
	s.History.Note(format, args...)
	s.Ledger.Fault(s.World.Now())
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults++
}

// Faults counts the faults so far. A client compares two readings to learn that a fault met its request.
func (s *Stage) Faults() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.faults
}

// SpoilDisk records that a broker's disk is full, or fails.
func (s *Stage) SpoilDisk(broker string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.badDisks = append(s.badDisks, broker)
}

// MayFail reports whether a fault of its disk may end a broker. The broker then refuses all that waits.
func (s *Stage) MayFail(broker string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Contains(s.badDisks, broker)
}

// Reach counts a rare event.
func (s *Stage) Reach(e Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reached[e]++
}

// Reached returns the counts of the events.
func (s *Stage) Reached() map[Event]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.reached)
}
