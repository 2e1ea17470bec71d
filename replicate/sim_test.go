package replicate

import (
	cryptorand "crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// simulation runs a group's members, their disks and the network between them
// in one goroutine. All random choices derive from one seed.
type simulation struct {
	t       *testing.T
	seed    uint64
	random  *rand.Rand
	members []*simMember
	network []*raftpb.Message
	cut     map[[2]uint64]bool
	next    uint64 // numbers the proposals

	committed []Entry           // entries that any member has applied
	leaders   map[uint64]uint64 // term → id
	history   interface {
		io.Writer
		Sum64() uint64
	}
	faultsOff bool // no more faults are injected
	restarts  int
	failures  int

	plan      plan
	streams   []stream
	confirmed []confirmed
	installs  int
	rounds    int
}

type simMember struct {
	*member
	up       bool
	term     uint64 // the term in which the pending entries were proposed
	pending  []confirmed
	suspects bool // the member believes that its leader is lost
	feeder   *testFeeder
}

// seedRaft makes raft draw its election timeouts from seed until the test ends.
func seedRaft(t *testing.T, seed uint64) {
	t.Helper()
	original := cryptorand.Reader
	t.Cleanup(func() { cryptorand.Reader = original })
	var key [32]byte
	binary.LittleEndian.PutUint64(key[:], seed)
	cryptorand.Reader = rand.NewChaCha8(key)
}

func newSimulation(t *testing.T, seed uint64, size int, p plan) *simulation {
	seedRaft(t, seed)
	s := &simulation{
		t: t, seed: seed, random: rand.New(rand.NewPCG(seed, 0)),
		cut: map[[2]uint64]bool{}, leaders: map[uint64]uint64{}, history: fnv.New64a(), plan: p,
	}
	var voters []uint64
	for id := range size {
		voters = append(voters, uint64(id+1))
	}
	for _, id := range voters {
		feeder := &testFeeder{}
		feeder.spends = func(uint64) bool { return s.faultsOff || s.random.IntN(3) > 0 }
		m := newMember(Config{ID: id, Voters: voters, Feeder: feeder, Recent: NewBudget(4400, 400+s.random.Int64N(4000)), PiggybackCommits: true, LazyAppends: true, MaxApply: 200, MaxMessage: 200, MaxUncommitted: 2000,
			RetainReachable: 3000, RetainUnreachable: 500, RetainFollower: 300})
		m.onApply = func(e Entry) { s.checkApplied(m, e) }
		m.onSend = func(message *raftpb.Message) { s.checkSent(m, message) }
		m.node.DisableElectionTimeout(p.held)
		s.members = append(s.members, &simMember{member: m, up: true, feeder: feeder})
	}
	return s
}

func (s *simulation) fatalf(format string, args ...any) {
	s.t.Helper()
	s.t.Fatalf("seed %d: %s", s.seed, fmt.Sprintf(format, args...))
}

// record appends a line to the history of the run. The hash of the history identifies the run.
func (s *simulation) record(format string, args ...any) {
	_, _ = fmt.Fprintf(s.history, format+"\n", args...)
	if *simTrace {
		s.t.Logf(format, args...)
	}
}

// checkApplied checks that a member applies the same entry as the other members did, and that the
// entry is durable on a majority of the disks.
func (s *simulation) checkApplied(m *member, e Entry) {
	s.record("apply %d %d/%d %q", m.config.ID, e.Term, e.Index, e.Payload)
	switch {
	case e.Index <= uint64(len(s.committed)):
		if was := s.committed[e.Index-1]; was.Term != e.Term || string(was.Payload) != string(e.Payload) {
			s.fatalf("member %d applied entry %d/%d %q, want the committed entry %d/%d %q", m.config.ID, e.Term, e.Index, e.Payload, was.Term, was.Index, was.Payload)
		}
	default:
		s.committed = append(s.committed, e)
	}
	copies := 0
	for _, other := range s.members {
		if term, err := other.log.Term(0, e.Index); e.Index < other.log.floor.Index || (err == nil && term == e.Term) {
			copies++
		}
	}
	if copies <= len(s.members)/2 {
		s.fatalf("member %d applied entry %d/%d, but only %d disks hold that entry; want a majority", m.config.ID, e.Term, e.Index, copies)
	}
}

// checkSent checks that everything that a response promises is durable on the sender's disk.
func (s *simulation) checkSent(m *member, message *raftpb.Message) {
	s.record("send %d %d %v %d %d", message.GetFrom(), message.GetTo(), message.GetType(), message.GetTerm(), message.GetIndex())
	disk, _ := m.log.HardState(0)
	switch message.GetType() {
	case raftpb.MsgVoteResp:
		if !message.GetReject() && (disk.Term < message.GetTerm() || (disk.Term == message.GetTerm() && disk.Vote != message.GetTo())) {
			s.fatalf("member %d votes for member %d in term %d before the vote is durable; its disk has the hard state %+v", m.config.ID, message.GetTo(), message.GetTerm(), disk)
		}
	case raftpb.MsgAppResp:
		// If the disk has a later term, another leader may have truncated the entries. The response was
		// valid when it was created, like a response that the network delays.
		last := m.log.last().Index
		if disk.Term > message.GetTerm() {
			last = m.log.reached
		}
		if !message.GetReject() && (disk.Term < message.GetTerm() || last < message.GetIndex()) {
			s.fatalf("member %d acks index %d in term %d before the entry and the term are durable; its disk has the hard state %+v, and its log ends at %v", m.config.ID, message.GetIndex(), message.GetTerm(), disk, m.log.last())
		}
	}
}

func (s *simulation) checkLeader(m *member) {
	status := m.node.Status()
	if status.Role != Leader {
		return
	}
	if other, ok := s.leaders[status.Term]; ok && other != m.config.ID {
		s.fatalf("members %d and %d both lead term %d", other, m.config.ID, status.Term)
	}
	if _, ok := s.leaders[status.Term]; !ok {
		s.record("leader %d of term %d at %v", m.config.ID, status.Term, status.Last)
	}
	s.leaders[status.Term] = m.config.ID
}

func (s *simulation) step() {
	m := s.members[s.random.IntN(len(s.members))]
	switch n := s.random.IntN(1000); {
	case n < 1:
		if s.random.IntN(2) == 0 {
			s.crash(m)
		}
	case n < 9:
		s.restart(m)
	case n < 10 && m.up && s.random.IntN(4) == 0:
		m.log.failure = errDisk
	case n < 12:
		s.partition()
	case n < 18:
		s.checkpoint(m)
	case n < 24:
		s.offer(m)
	case n < 30:
		s.stream()
	case n < 36:
		s.round(m)
	case n < 38:
		s.steer(m)
	case n < 60 && m.up && m.node.Status().Err == nil:
		switch s.random.IntN(5) {
		case 2:
			m.node.Outbox().ShareSyncs(m.config.ID%uint64(len(s.members)) + 1)
		case 0:
			m.node.Outbox().ExpectQuorum(QuorumAll)
		case 1:
			to := uint64(s.random.IntN(len(s.members)) + 1)
			m.node.Outbox().SendCommits(func(id uint64) bool { return id == to })
		default:
			m.node.Outbox().SendDelayed()
		}
		s.advance(m)
	case n < 420: // Usually deliver the oldest message.
		s.deliver(min(s.random.IntN(8), s.random.IntN(len(s.network)+1)))
	case !m.up:
	case n < 430:
		m.feeder.serve(m.member)
	case n < 435:
		m.node.ForgetRecent()
	case n < 500:
		m.node.Tick()
	case n < 560:
		s.propose(m)
	case n < 650:
		m.log.sync(s.random.IntN(3))
	case n < 780:
		m.complete()
	default:
		s.advance(m)
	}
}

var errDisk = errors.New("the disk broke")

// advance lets a member do its pending work. A member whose disk broke must fail and send nothing
// more. The messages that it sent earlier remain valid.
func (s *simulation) advance(m *simMember) {
	err := m.advance()
	if err == nil {
		s.confirm(m)
	}
	s.network = append(s.network, m.sent...)
	m.sent = nil
	if len(s.network) > 500 { // A slow network drops messages instead of queueing them without bound.
		s.network = s.network[250:]
	}
	if errors.Is(err, errDisk) && m.log.failure != nil {
		m.node.Tick()
		if m.advance() != err || m.node.Status().Role == Leader || len(m.sent) > 0 {
			s.fatalf("member %d failed but is still active: it has the status %+v and sent %v", m.config.ID, m.node.Status(), m.sent)
		}
		s.failures++
		s.crash(m)
		return
	}
	if err != nil {
		s.fatalf("member %d: %v", m.config.ID, err)
	}
	s.checkLeader(m.member)
}

func (s *simulation) deliver(i int) {
	if i >= len(s.network) {
		return
	}
	message := s.network[i]
	if s.faultsOff || s.random.IntN(20) > 0 { // A message that stays in the network is delivered again, as a duplicate.
		s.network = slices.Delete(s.network, i, i+1)
	}
	to := s.members[message.GetTo()-1]
	lost := (!s.faultsOff && s.random.IntN(20) == 0) || s.cut[[2]uint64{message.GetFrom(), message.GetTo()}]
	if !to.up || lost {
		return
	}
	if err := to.node.Step(transmit(message)); err != nil && !errors.Is(err, errDisk) {
		s.fatalf("member %d: %v", to.config.ID, err)
	}
}

func (s *simulation) propose(m *simMember) {
	s.next++
	payload := fmt.Appendf(nil, "%d%*s", s.next, s.random.IntN(60), "")
	index, err := m.node.Propose(payload)
	if err == nil {
		s.proposed(m, Entry{Term: m.node.Status().Term, Index: index, Payload: slices.Clone(payload)})
	}
	clear(payload) // The caller may reuse its buffer.
	if err != nil && !errors.Is(err, ErrNotLeader) && !errors.Is(err, errBusy) && !errors.Is(err, errDisk) {
		s.fatalf("member %d: %v", m.config.ID, err)
	}
}

func (s *simulation) crash(m *simMember) {
	if !m.up {
		return
	}
	m.up = false
	s.record("crash %d", m.config.ID)
	kept := s.random.IntN(len(m.log.waiting) + 1)
	if m.log.failure != nil {
		kept = 0
	}
	m.log.crash(kept)
	m.sent, m.pending, m.suspects = nil, nil, false
}

func (s *simulation) restart(m *simMember) {
	if m.up {
		return
	}
	m.up = true
	m.log.failure = nil
	s.restarts++
	m.feeder.asked = nil
	if err := m.start(); err != nil {
		s.fatalf("restarting member %d: %v", m.config.ID, err)
	}
	m.node.DisableElectionTimeout(s.plan.held)
}

// partition heals the network, isolates a member, or cuts links in one direction. The new state
// lasts for about two election timeouts.
func (s *simulation) partition() {
	switch s.random.IntN(6) {
	case 0:
		clear(s.cut)
	case 1:
		alone := uint64(s.random.IntN(len(s.members)) + 1)
		for _, m := range s.members {
			s.cut[[2]uint64{alone, m.config.ID}] = true
			s.cut[[2]uint64{m.config.ID, alone}] = true
		}
	case 2:
		for range len(s.members) {
			a, b := s.random.IntN(len(s.members)), s.random.IntN(len(s.members))
			s.cut[[2]uint64{uint64(a + 1), uint64(b + 1)}] = true
		}
	}
}

// heal stops all faults and checks that the members converge.
func (s *simulation) heal() {
	s.faultsOff = true
	clear(s.cut)
	for _, m := range s.members {
		if m.log.failure != nil {
			s.crash(m)
		}
		s.restart(m)
	}
	asked := uint64(0) // the term in which the last entry was proposed
	for round := 0; ; round++ {
		if round > 3000 {
			s.fatalf("the members did not converge after %d rounds; %d entries were committed", round, len(s.committed))
		}
		for _, m := range s.members {
			m.node.Tick()
			m.log.sync(-1)
			m.complete()
			m.feeder.serve(m.member)
			s.advance(m)
			if status := m.node.Status(); status.Role == Leader && status.Term > asked {
				if _, err := m.node.Propose([]byte("last")); err != nil {
					continue
				}
				asked = status.Term
			}
		}
		for n := len(s.network); n > 0; n-- {
			s.deliver(0)
		}
		if round%10 == 9 {
			for _, m := range s.members {
				s.offer(m)
				s.round(m)
			}
			for len(s.streams) > 0 {
				s.stream()
			}
		}
		agreed := len(s.committed) > 0 && string(s.committed[len(s.committed)-1].Payload) == "last"
		for _, m := range s.members {
			agreed = agreed && len(m.applied) == len(s.committed)
		}
		if agreed {
			return
		}
	}
}

func (s *simulation) run(steps int) uint64 {
	for range steps {
		s.step()
	}
	s.heal()
	s.checkConfirmed()
	return s.history.Sum64()
}
