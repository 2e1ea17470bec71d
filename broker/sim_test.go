package broker

import (
	"container/heap"
	"context"
	cryptorand "crypto/rand"
	"encoding/binary"
	"flag"
	"fmt"
	"hash/fnv"
	"io"
	"log/slog"
	"math/rand/v2"
	"reflect"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/queue"
)

var (
	simSeed   = flag.Uint64("sim.seed", 0, "simulate only this seed")
	simFirst  = flag.Uint64("sim.first", 1, "the first of several seeds")
	simSeeds  = flag.Int("sim.seeds", 4, "seeds to simulate")
	simJobs   = flag.Int("sim.jobs", 1, "number of processes that share the seeds")
	simSteps  = flag.Int("sim.steps", 30000, "number of steps with faults in each run")
	simLinger = flag.Duration("sim.linger", -1, "how long acks wait to share an entry; if negative, the seed decides")
	simDeadly = flag.Bool("sim.dead", false, "use dead letters and queue relocations with every seed")
	simTrace  = flag.Bool("sim.trace", false, "print what happens")
	simLogs   = flag.Bool("sim.log", false, "print what the brokers log")
)

// The simulation runs a whole cluster in virtual time. The brokers' loops, raft, electors, state
// machines, dispatchers, gateways, checkpoints and transfers are real. Disks, the network and the
// clients are simulated. One seed determines the whole run; sim_replay_test.go has the exception.
//
// One goroutine, the driver, runs the events in order. The brokers' background goroutines live in
// the same testing/synctest bubble, and run only while the driver sleeps until the next event. All
// goroutines share one processor: see the method simulation.beside.
//
//	sim_test.go           time, randomness, and the phases of a run
//	sim_processor_test.go pinning the processor
//	sim_plan_test.go      the faults of a run; sim_faults_run_test.go demands that a run plays some
//	sim_network_test.go   the backbone
//	sim_link_test.go      the backbone's links
//	sim_disk_test.go      the logs
//	sim_log_test.go       checkpoints and bodies
//	sim_broker_test.go    a broker's process
//	sim_life_test.go      a process's lifecycle: start, crash, pause, stop
//	sim_rebalance_test.go replicas of groups that move from one broker to another
//	sim_relocate_test.go  queues that move from one group to another; sim_move_run_test.go has their runs
//	sim_leave_test.go     brokers that are removed, and rejoin as new members
//	sim_client_test.go    clients and their pending work
//	sim_publisher_test.go publishers
//	sim_channel_test.go   consumers
//	sim_body_test.go      the bodies of their deliveries
//	sim_question_test.go  counts and read leases; sim_question_run_test.go has a run of its own
//	sim_producer_test.go  idempotent producers
//	sim_death_test.go     messages that are rejected or expire
//	sim_delay_test.go     delayed messages
//	sim_priority_test.go  the priorities of quorum queues
//	sim_key_test.go       queues that are ordered by key; sim_order_test.go has their runs
//	sim_retry_test.go     returned messages that pause
//	sim_timeout_test.go   consumers that hold messages for too long
//	sim_clock_test.go     the groups' time
//	sim_quorum_test.go    the guarantees of confirms
//	sim_model_test.go     the reference model
//	sim_move_test.go      the model of a queue's move
//	sim_group_test.go     the model's groups
//	sim_cut_test.go       a run in which one link is cut, and nothing else happens
//	sim_part_test.go      a run in which a broker is removed while it is partitioned
//	sim_shovel_test.go    runs without clients, in which the brokers assign and run shovels
//	sim_history_test.go   runs in which queues are bound to a recent-history exchange
//	sim_power_test.go     runs in which a standalone broker loses its power
//	sim_stream_test.go    runs with streams; sim_stream_files_test.go has their files
//	sim_run_test.go       the tests
type simulation struct {
	t      testing.TB
	seed   uint64
	random *rand.Rand
	plan   simPlan

	now    time.Duration // virtual time since simStart
	events simEvents
	next   uint64 // counter for event numbers

	brokers []*simBroker
	// incarnations counts the brokers' data directories.
	incarnations int
	network      *simNetwork
	model        *simModel
	queues       []entry.QueueID
	declared     map[entry.QueueID]entry.GroupID // the group in which each queue was declared
	shovels      *simShovels                     // nil in runs without shovels
	applied      func(*queue.Machine)            // if set, it sees each broker's state after each entry
	processor    simProcessor
	posted       simPosts
	// calm is true once no more faults are injected. ending is true once clients
	// start no new work.
	calm, ending, populated, over bool
	// lull is the time until which clients stay idle, so that groups become quiescent.
	lull time.Duration
	// troubled is when running brokers last lost contact; such a loss allows redeliveries. paused is
	// when a broker was last paused.
	troubled, paused time.Duration

	publishers, channels uint64 // counters for client names
	moving               int    // the requests for moves that have no answer yet
	clients              []simClient
	history              interface {
		io.Writer
		Sum64() uint64
	}
	logger *slog.Logger
	counts simCounts
}

// simCounts holds the statistics of a run.
type simCounts struct {
	steps, published, confirmed, refused, delivered, acked, redelivered, excused, got, overtaken int
	feigned                                                                                      int // first deliveries that were marked as redelivered
	repeated, dropped                                                                            int // duplicates published by producers; duplicates dropped by groups
	doubted, regained                                                                            int // producers' confirms before the commit; those that were committed after their broker's death
	checkpoints, installed, unclean, forgotten, dead, deadAgain                                  int
	crashes, pauses, cuts, stops, transfers, moves, leaders, full, lost, stalls, breaks, torn    int
	leaves, removed, rehomes, policies, rehomed, located                                         int
	answers, leased                                                                              int // answers to questions; questions that met a read lease
	quiescent                                                                                    int // ticks that loops skipped
	lostEarly                                                                                    int // entries that were applied before their fsync, and then lost
	tornFiles, flipped                                                                           int // damage to the files of streams
}

// simStart is the instant at which virtual time begins, as in every bubble.
var simStart = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// simEvent is an action scheduled for a virtual time.
type simEvent struct {
	at     time.Duration
	number uint64
	do     func()
}

type simEvents []simEvent

func (e simEvents) Len() int { return len(e) }
func (e simEvents) Less(i, j int) bool {
	return e[i].at < e[j].at || (e[i].at == e[j].at && e[i].number < e[j].number)
}
func (e simEvents) Swap(i, j int) { e[i], e[j] = e[j], e[i] }
func (e *simEvents) Push(x any)   { *e = append(*e, x.(simEvent)) }
func (e *simEvents) Pop() any {
	last := len(*e) - 1
	x := (*e)[last]
	(*e)[last] = simEvent{}
	*e = (*e)[:last]
	return x
}

// seedRaft makes raft draw its election timeouts from seed until the test ends.
func seedRaft(t testing.TB, seed uint64) {
	original := cryptorand.Reader
	t.Cleanup(func() { cryptorand.Reader = original })
	var key [32]byte
	binary.LittleEndian.PutUint64(key[:], seed)
	cryptorand.Reader = &lockedReader{reader: rand.NewChaCha8(key)}
}

// lockedReader is a reader that the driver and the background goroutines can share.
type lockedReader struct {
	mu     sync.Mutex
	reader io.Reader
}

func (r *lockedReader) Read(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.reader.Read(b)
}

func newSimulation(t testing.TB, seed uint64, plan simPlan) *simulation {
	seedRaft(t, seed)
	s := &simulation{t: t, seed: seed, random: rand.New(rand.NewPCG(seed, 0)), history: fnv.New64a(), declared: make(map[entry.QueueID]entry.GroupID)}
	s.plan = plan
	s.troubled, s.paused = -time.Hour, -time.Hour
	s.logger = slog.New(slog.DiscardHandler)
	if *simLogs {
		s.logger = slog.New(slog.NewTextHandler(simLogWriter{s}, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	s.network = newSimNetwork(s)
	s.model = newSimModel(s)
	for i := range plan.brokers {
		s.brokers = append(s.brokers, newSimBroker(s, fmt.Sprintf("b%d", i+1)))
	}
	return s
}

// simulate runs a simulation that injects faults for the given number of steps. It returns the
// hash of the run's history.
func simulate(t *testing.T, seed uint64, plan simPlan, steps int) (s *simulation, hash uint64) {
	inBubble(t, seed, plan, func(played *simulation) { s, hash = played, played.run(steps) })
	return s, hash
}

// inBubble runs a simulation in a synctest bubble. It uses one processor to keep scheduling
// deterministic.
func inBubble(t *testing.T, seed uint64, plan simPlan, play func(*simulation)) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	synctest.Test(t, func(t *testing.T) {
		s := newSimulation(t, seed, plan)
		defer s.shut()
		play(s)
	})
}

// shut stops all remaining goroutines, no matter how the run ended.
func (s *simulation) shut() {
	s.processor.end()
	s.over = true
	for _, b := range s.brokers {
		if b.process != nil {
			b.process.die()
		}
	}
	s.posted.take()
	pass(time.Minute) // This outlasts all timeouts of the goroutines.
	s.posted.take()
}

// simPosts holds actions that background goroutines pass to the driver. The actions run before the
// next event, in an order that does not depend on scheduling.
type simPosts struct {
	mu      sync.Mutex
	waiting []simPost
}

type simPost struct {
	by string
	do func()
}

func (p *simPosts) post(by string, do func()) {
	pinProcessor() // Pinned goroutines post too, and must never find the mutex locked.
	defer unpinProcessor()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting = append(p.waiting, simPost{by, do})
}

// take runs the posted actions.
func (p *simPosts) take() {
	p.mu.Lock()
	waiting := p.waiting
	p.waiting = nil
	p.mu.Unlock()
	slices.SortStableFunc(waiting, func(a, b simPost) int { return strings.Compare(a.by, b.by) })
	for _, w := range waiting {
		w.do()
	}
}

// beside begins a section of code in which a background goroutine accesses the simulation while the
// driver sleeps. The section must not call broker code, which may block: see simProcessor.
func (s *simulation) beside() {
	s.processor.hold()
	s.now = time.Since(simStart)
}

// besides ends the section that simulation.beside began.
func (s *simulation) besides() { s.processor.release() }

type simLogWriter struct{ s *simulation }

func (w simLogWriter) Write(b []byte) (int, error) {
	w.s.printf("%v %s", w.s.now, b[:len(b)-1])
	return len(b), nil
}

// after schedules a function to run after the duration d.
func (s *simulation) after(d time.Duration, do func()) {
	s.next++
	heap.Push(&s.events, simEvent{s.now + d, s.next, do})
}

// idle returns how much longer clients must stay idle.
func (s *simulation) idle() time.Duration { return max(0, s.lull-s.now) }

// between returns a random duration from low to high.
func (s *simulation) between(low, high time.Duration) time.Duration {
	return low + time.Duration(s.random.Int64N(int64(high-low)+1))
}

// chance returns true with a probability of 1/n.
func (s *simulation) chance(n int) bool { return n > 0 && s.random.IntN(n) == 0 }

// tell appends a line to the history, whose hash identifies the run.
func (s *simulation) tell(format string, args ...any) {
	_, _ = fmt.Fprintf(s.history, "%d "+format+"\n", append([]any{int64(s.now)}, args...)...)
	if *simTrace {
		s.printf("%-14v "+format, append([]any{s.now}, args...)...)
	}
}

// fatalf ends the run. Every failure includes the text of brokertest.BrokenPromise, so that CI
// doesn't retry the test. A retry is pointless, because machine load can't make a simulation fail.
func (s *simulation) fatalf(format string, args ...any) {
	s.t.Helper()
	s.processor.end()
	s.t.Fatalf("BROKEN PROMISE: seed %d, %s, step %d, at %v: %s", s.seed, s.plan.name, s.counts.steps, s.now, fmt.Sprintf(format, args...))
}

// pass advances virtual time.
func pass(d time.Duration) {
	if d > 0 {
		<-time.After(d)
	}
}

// step runs the next event.
func (s *simulation) step() bool {
	if len(s.events) == 0 {
		return false
	}
	e := heap.Pop(&s.events).(simEvent)
	s.pass(e.at - time.Since(simStart))
	s.now = time.Since(simStart)
	s.posted.take()
	for _, b := range s.brokers {
		if b.process != nil {
			b.process.rouse()
		}
	}
	s.counts.steps++
	e.do()
	return true
}

// run injects faults for the given number of steps, then heals everything and expects all work to
// finish. It returns the hash of the history.
func (s *simulation) run(steps int) uint64 {
	s.processor.hold()
	defer s.processor.end()
	s.begin()
	s.after(s.between(400*time.Millisecond, time.Second), s.trouble)
	for (s.counts.steps < steps || s.now < s.plan.least) && s.step() {
	}
	s.heal()
	s.tell("end")
	return s.history.Sum64()
}

// begin starts the brokers and their clients.
func (s *simulation) begin() {
	for _, b := range s.brokers {
		if b.joins {
			b.upgraded = true
			s.after(s.between(time.Second, 6*time.Second), b.start)
			continue
		}
		s.after(s.between(0, 300*time.Millisecond), b.start)
		if s.plan.leaves+s.plan.rehomes > 0 || s.plan.retries || s.plan.consumerTimeout > 0 {
			b.upgraded = true
			continue
		}
		s.after(s.between(0, 4*time.Second), b.upgrade)
	}
	go s.declare()
}

// declare creates the queues through any available broker.
func (s *simulation) declare() {
	for i := 0; len(s.queues) < s.plan.queues; {
		pass(10 * time.Millisecond)
		if s.over {
			return
		}
		p := s.brokers[i%len(s.brokers)].process
		if p == nil || !p.ready {
			i++
			continue
		}
		ctx, cancel := context.WithTimeout(p.broker.life.Context(), 2*time.Second)
		q, _, err := p.broker.metadata.Declarer.DeclareQueue(ctx, s.wanted(len(s.queues)))
		cancel()
		if err != nil {
			i++
			continue
		}
		s.beside()
		s.tell("%s declares %s: %x in group %d", p.of.name, q.Name, q.ID, q.Group)
		s.queues = append(s.queues, q.ID)
		s.declared[q.ID] = q.Group
		if s.plan.groups > 1 {
			i++ // The broker that declares a queue also leads it.
		}
		s.besides()
	}
	s.now = time.Since(simStart)
	s.populated = true
	s.produce()
	for _, b := range s.brokers {
		if b.process != nil && b.process.ready {
			b.process.handle(b.process.populate)
		}
	}
}

// heal ends all faults, and waits until the clients have finished their work.
func (s *simulation) heal() {
	if !s.awaitFault(time.Minute) {
		s.fatalf("the run has played none of its faults")
	}
	s.tell("heal")
	s.calm = true
	s.network.heal()
	for _, b := range s.brokers {
		b.heal()
	}
	s.until(time.Minute, "all brokers are connected and all groups have leaders", s.settled)
	s.ending = true
	s.until(6*time.Minute, "all work is done", s.done) // A consumer with a prefetch of 1 handles only 40 messages a second.
	if s.plan.rehomes > 0 {
		s.until(time.Minute, "the groups have dropped what moves have left", s.dropRemnants)
		s.until(time.Minute, "the messages that have become due meanwhile are consumed", s.done)
	}
	s.model.final()
}

// until runs events until the callback returns "". It fails the run if that takes longer than the
// given limit.
func (s *simulation) until(limit time.Duration, what string, holds func() string) {
	deadline := s.now + limit
	why := "?"
	for checked := s.now; ; {
		if s.now >= checked {
			if why = holds(); why == "" {
				return
			}
			checked = s.now + 20*time.Millisecond
		}
		if s.now > deadline || !s.step() {
			for _, b := range s.brokers {
				if b.process != nil {
					for g := range s.groups() {
						s.printf("%s", b.process.standing(g))
					}
				}
			}
			s.fatalf("timed out waiting until %s: %s", what, why)
		}
	}
}

func (s *simulation) settled() string {
	var members *memberlist.Members
	for _, b := range s.brokers {
		p := b.process
		if p == nil || p.stopping || p.paused {
			return b.name + " is not up"
		}
		for _, other := range s.brokers {
			if other != b && !p.up[other.name] {
				return b.name + " does not see " + other.name
			}
		}
		known := p.broker.metadata.Members()
		if members == nil {
			members = known
		}
		if why := p.settled(); why != "" {
			return why
		}
		if known == nil || !reflect.DeepEqual(known, members) || countActive(known) != len(s.brokers) {
			return fmt.Sprintf("%s has the members %+v, and another broker has %+v; want them equal and all active", b.name, known, members)
		}
		for g, w := range p.broker.gateways.All() {
			if leader, term := w.Known(); g < entry.Volatile && leader == "" {
				return fmt.Sprintf("%s knows no leader of group %d (its gateway uses %q, in term %d)", b.name, g, w.Leader(), term)
			}
		}
	}
	return ""
}
