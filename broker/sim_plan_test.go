package broker

import (
	"fmt"
	"iter"
	"math/rand/v2"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/replicate"
)

// simPlan describes a run's faults and client behaviour. Odds of n mean about one time in n, and
// odds of 0 mean never.
type simPlan struct {
	name     string
	brokers  int
	replicas int // the number of replicas of each group
	// founders is the number of initial brokers. The others join later.
	founders int
	queues   int
	groups   int // the queues are spread over this many groups

	// The odds of each fault, drawn about twice a second:
	crash, pause, cut, stop, stall, breaks, transfer, moves, leaves, rehomes, policies int
	// ambushes holds the odds that a step of a queue's move draws a fault.
	ambushes int
	// overlaps lets several queues move at once. One event then wakes several of a broker's goroutines, which submit
	// to the same gateway. If the runtime preempts the first one, the seed has another history.
	overlaps bool
	// drop, lose and full are the odds that a datagram is dropped, that a link's frame is lost, and
	// that a link is full and refuses a message. slow is the longest delay of a message.
	drop, lose, full int
	slow             time.Duration

	// These sizes are in bytes: the log growth between checkpoints, the log retained for mirrors, and
	// the size of a message.
	checkpoint int64
	keep       uint64
	size       int

	// Client behaviour:
	usual                       string // ack quorum of the queues
	quorums                     []replicate.Quorum
	noAck, gets, reopen, purges int
	returns                     int
	retries                     bool // returned messages pause
	producers                   int
	weakProducers               bool // producers use the quorums below the majority too
	// rejects holds the odds that a client rejects a message. If these odds are not 0, the first queue
	// dead-letters to the last queue. The field ttl is the first queue's message TTL; 0 for none.
	rejects int
	ttl     time.Duration
	length  int // the first queue's length limit; 0 for none
	// priorities is the maximum priority of the first two queues; 0 for none.
	priorities int
	// streams gives the groups real files for streams.
	streams bool
	// hesitates makes consumers stop reading now and then.
	hesitates bool
	// keyed orders all queues by key.
	keyed bool
	// single gives the second queue a single active consumer.
	single  bool
	timeout time.Duration
	// consumerTimeout is the consumer timeout of all queues; 0 for none.
	consumerTimeout time.Duration
	// least is the minimum duration of the fault phase. Removing a broker takes several seconds.
	least time.Duration
	// work is the longest time for which a client holds a message before acking it.
	work time.Duration
	// rest is added to each publisher's mean pause between two submissions.
	rest time.Duration
	// linger is how long acks wait so that they can share a log entry.
	linger time.Duration
	// readLease replaces raftgroup.ReadLease, unless it is 0.
	readLease time.Duration
}

// simWork is the longest time that a fast client takes to process a message.
const simWork = 10 * time.Millisecond

// simPlans lists the kinds of runs. The seed selects one.
var simPlans = []simPlan{
	{name: "kills", crash: 3},
	{name: "pauses", pause: 3},
	{name: "cuts", cut: 2, drop: 50},
	{name: "losses", lose: 300, drop: 30, full: 400},
	{name: "disks", stall: 2, breaks: 12, crash: 8},
	{name: "stops", stop: 3, transfer: 3},
	{name: "all", crash: 8, pause: 10, cut: 8, stop: 12, stall: 8, breaks: 30, transfer: 10, drop: 50, lose: 2000, full: 2000},
}

// Every seed that is a multiple of simLargeEvery plays nine brokers. Only `make sim` plays such a seed.
const simLargeEvery = 20

// drawPlan derives a complete plan from a seed.
func drawPlan(seed uint64) simPlan {
	r := rand.New(rand.NewPCG(seed, 1))
	p := simPlans[r.IntN(len(simPlans))]
	p.brokers, p.queues, p.work = 3, 3, simWork
	if r.IntN(4) == 0 {
		p.brokers = 5
	}
	p.replicas = p.brokers
	if p.brokers == 5 && r.IntN(2) == 0 {
		p.replicas, p.moves = 3, 2
		if r.IntN(4) == 0 {
			p.replicas = 1
		}
	}
	p.founders = p.brokers
	if p.moves > 0 {
		p.founders = 3 + r.IntN(3)
	}
	large := seed%simLargeEvery == 0
	if large {
		p.brokers, p.replicas = 9, 3
		p.founders = []int{3, 6, 9, 9}[r.IntN(4)]
		p.moves = 6
		// Nine brokers would use up the steps before they have met many faults. So the run lasts longer, and
		// its publishers are slower.
		p.least = 10 * time.Second
		p.rest = 100 * time.Millisecond
	}
	p.slow = []time.Duration{500 * time.Microsecond, 2 * time.Millisecond, 20 * time.Millisecond}[r.IntN(3)]
	p.usual = "majority"
	p.quorums = []replicate.Quorum{replicate.QuorumMajority, replicate.QuorumMajority, replicate.QuorumLeader, replicate.QuorumAll}
	if p.replicas == 5 {
		p.quorums = append(p.quorums, 4)
		if r.IntN(2) == 0 {
			p.usual, p.quorums = "2", append(p.quorums, 2, 2, 2)
		}
	}
	p.checkpoint = 8 << 10
	if r.IntN(3) > 0 {
		p.keep, p.size = 1, 4<<10
	}
	p.returns = []int{0, 10, 30}[r.IntN(3)]
	if r.IntN(2) == 0 {
		p.gets = 2
	}
	if r.IntN(2) == 0 {
		p.reopen = 40
	}
	if r.IntN(3) == 0 {
		p.noAck = 3
	}
	if r.IntN(3) == 0 {
		p.purges = 20
	}
	if r.IntN(3) == 0 {
		p.timeout = time.Duration(500+r.IntN(4000)) * time.Millisecond
	}
	p.producers = r.IntN(3)
	if r.IntN(3) == 0 {
		p.rejects, p.queues = 5, 4
	}
	if r.IntN(4) == 0 {
		p.ttl = time.Duration(50+r.IntN(800)) * time.Millisecond
	}
	p.linger = []time.Duration{0, raftgroup.AckLinger / 5, raftgroup.AckLinger}[r.IntN(3)]
	if *simLinger >= 0 {
		p.linger = *simLinger
	}
	if r.IntN(3) == 0 {
		p.priorities = 1 + r.IntN(4)
	}
	p.single = r.IntN(3) == 0
	if r.IntN(3) == 0 && p.priorities == 0 {
		p.length = 1 + r.IntN(20)
	}
	p.name, p.groups = fmt.Sprintf("%s of %d", p.name, p.brokers), 1
	if p.moves > 0 {
		p.name += ", moves"
	}
	if p.founders < p.brokers {
		p.name += fmt.Sprintf(", %d join", p.brokers-p.founders)
	}
	if r.IntN(3) == 0 || *simDeadly {
		p.groups = 2 + r.IntN(2)
	}
	if large { // With three groups, each broker has one replica. With nine, the groups overlap.
		p.groups = []int{3, 9, 9}[r.IntN(3)]
	}
	if p.groups > 1 {
		p.name += fmt.Sprintf(", %d groups", p.groups)
	}
	if p.moves > 0 && r.IntN(2) == 0 {
		p.leaves, p.least = 3, 15*time.Second
		p.name += ", leaves"
	}
	if p.groups > 1 && (r.IntN(2) == 0 || *simDeadly) {
		p.rehomes, p.ambushes, p.least = 2, 4, max(p.least, 8*time.Second)
		p.work = []time.Duration{simWork, 20 * simWork, 60 * simWork}[r.IntN(3)]
		p.name += ", rehomes"
	}
	if p.length > 0 && r.IntN(2) == 0 {
		p.policies, p.least = 2, max(p.least, 8*time.Second)
		p.name += ", policies"
	}
	if p.groups > 1 && (r.IntN(3) == 0 || *simDeadly) { // Dead letters that cross groups are the riskiest case.
		p.rejects, p.queues = 2, 4
	}
	p.queues = max(p.queues, p.groups)
	return p
}

// simLulls gives the odds that an idle period replaces a fault.
const simLulls = 12

// trouble may inject a random fault.
func (s *simulation) trouble() {
	if s.calm {
		return
	}
	if s.chance(simLulls) {
		s.lull = s.now + s.between(time.Second, s.between(2*time.Second, 20*time.Second))
		s.tell("clients are idle until %v", s.lull)
		s.after(s.idle()-s.between(0, 100*time.Millisecond), s.trouble)
		return
	}
	s.after(s.between(50*time.Millisecond, 900*time.Millisecond), s.trouble)
	s.tryFault()
}

// lacksFault reports whether the plan has faults, and the run has played none of them. An operator's changes
// don't count.
func (s *simulation) lacksFault() (lacks bool) {
	p, n := s.plan, s.counts
	for _, kind := range []struct{ odds, played int }{
		{p.crash, n.crashes}, {p.pause, n.pauses}, {p.cut, n.cuts}, {p.stop, n.stops},
		{p.stall, n.stalls}, {p.breaks, n.breaks}, {p.lose, n.lost},
	} {
		if kind.odds > 0 && kind.played > 0 {
			return false
		}
		lacks = lacks || kind.odds > 0
	}
	return lacks
}

// awaitFault prolongs a run that lacks its faults, until one has had time to act. It returns false if the limit
// passes without any.
func (s *simulation) awaitFault(limit time.Duration) bool {
	if !s.lacksFault() {
		return true
	}
	for end := s.now + limit; s.lacksFault(); s.playFor(20 * time.Millisecond) {
		if s.now > end {
			return false
		}
		s.after(0, s.tryFault)
	}
	s.playFor(time.Second)
	return true
}

// tryFault injects one of the plan's faults, if its odds allow.
func (s *simulation) tryFault() {
	b := s.brokers[s.random.IntN(len(s.brokers))]
	group := entry.GroupID(1)
	if s.plan.groups > 1 {
		group += entry.GroupID(s.random.IntN(s.plan.groups))
	}
	if leader := s.leader(group); leader != nil && s.chance(2) {
		b = leader // Faults of a leader are the most interesting.
	}
	p := b.process
	up := p != nil && !p.paused && !p.stopping
	switch {
	case up && p.ready && s.chance(s.plan.moves):
		s.move(p, group)
	case up && s.populated && p.ready && s.chance(s.plan.rehomes):
		s.rehome(p)
	case up && p.ready && s.chance(s.plan.leaves):
		s.leave(p, s.brokers[s.random.IntN(len(s.brokers))].name)
	case up && p.ready && s.chance(s.plan.policies):
		if s.chance(2) {
			s.changePolicy(p)
		} else {
			s.declareMore(p)
		}
	case up && s.chance(s.plan.crash):
		if s.chance(10) { // Simulate a power failure of all brokers.
			for _, other := range s.brokers {
				other.crash()
			}
		} else {
			b.crash()
		}
	case up && s.chance(s.plan.pause):
		p.pause(s.between(20*time.Millisecond, s.between(100*time.Millisecond, 4*time.Second)))
	case up && s.chance(s.plan.stop):
		p.stop()
	case s.chance(s.plan.cut):
		s.network.trouble(b)
	case up && s.chance(s.plan.stall):
		s.counts.stalls++
		d := s.between(10*time.Millisecond, s.between(50*time.Millisecond, 3*time.Second))
		s.tell("disk of %s stalls for %v", b.name, d)
		b.disk.stalled = s.now + d
	case up && s.chance(s.plan.breaks):
		s.tell("disk of %s breaks", b.name)
		s.counts.breaks++
		b.disk.broken = true
	case up && p.groups[group] != nil && s.chance(s.plan.transfer):
		p.transfer(group)
	}
}

// transfer passes a group's leadership to a random broker. It does nothing unless this broker leads, and reports
// whether it did anything.
func (p *simProcess) transfer(group entry.GroupID) bool {
	s, from := p.s, p.of.name
	to := s.brokers[s.random.IntN(len(s.brokers))].name
	if to == from || p.broker.groups.Get(group) == nil || !p.broker.cluster.Elections.Leads(group) {
		return false
	}
	err := p.broker.cluster.Elections.TransferLeader(group, to)
	s.counts.transfers++
	s.tell("transfer of group %d from %s to %s: %v", group, from, to, err)
	p.groups[group].Loop().Wake()
	p.rouse()
	return true
}

// groups yields the ids of the queue groups.
func (s *simulation) groups() iter.Seq[entry.GroupID] {
	return func(yield func(entry.GroupID) bool) {
		for g := range s.plan.groups {
			if !yield(entry.GroupID(g + 1)) {
				return
			}
		}
	}
}

// leader returns the broker that leads a group in the newest term.
func (s *simulation) leader(g entry.GroupID) (leader *simBroker) {
	var newest uint64
	for _, b := range s.brokers {
		if b.process == nil || b.process.groups[g] == nil {
			continue
		}
		if term := b.process.groups[g].Loop().Term(); term > newest {
			leader, newest = b, term
		}
	}
	return leader
}

func (s *simulation) playFor(d time.Duration) {
	for until := s.now + d; s.now < until && s.step(); {
	}
}
