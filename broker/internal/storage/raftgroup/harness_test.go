package raftgroup

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/replicate"
)

// scriptedConsensus is a Consensus that the test controls. It records the order of its calls.
type scriptedConsensus struct {
	calls         []string
	term          uint64
	confirms      map[replicate.Quorum]uint64
	proposals     [][]byte
	applied       uint64
	commit        uint64
	readConfirmed uint64
	silent        bool // the mirrors do not answer
	transferring  bool
	isFull        bool   // Accepts returns false
	onPropose     func() // may be nil
}

func (o *scriptedConsensus) Propose(payload []byte) (uint64, error) {
	if o.term == 0 {
		return 0, replicate.ErrNotLeader
	}
	if o.onPropose != nil {
		o.onPropose()
	}
	o.proposals = append(o.proposals, slices.Clone(payload))
	return uint64(len(o.proposals)), nil
}

func (o *scriptedConsensus) Advance(apply replicate.Apply) (bool, error) {
	o.calls = append(o.calls, "advance")
	for o.applied < o.commit {
		o.applied++
		if err := apply(o.term, o.applied, o.proposals[o.applied-1]); err != nil {
			return false, err
		}
	}
	return false, nil
}

func (o *scriptedConsensus) Completed(replicate.Completion) { o.calls = append(o.calls, "completed") }
func (o *scriptedConsensus) Tick()                          { o.calls = append(o.calls, "tick") }
func (o *scriptedConsensus) Accepts(int) bool               { return !o.isFull }
func (o *scriptedConsensus) InFlight() int                  { return 0 }
func (o *scriptedConsensus) AppendsDelayed() bool           { return false }
func (o *scriptedConsensus) MarkEarly()                     { o.calls = append(o.calls, "early") }
func (o *scriptedConsensus) SendDelayed()                   {}
func (o *scriptedConsensus) ExpectQuorum(replicate.Quorum)  {}
func (o *scriptedConsensus) LeaderTerm() uint64             { return o.term }
func (o *scriptedConsensus) ReadIndex(uint64)               {}
func (o *scriptedConsensus) ReadConfirmed() uint64          { return o.readConfirmed }
func (o *scriptedConsensus) HoldsLease() bool               { return !o.silent }
func (o *scriptedConsensus) Elected() bool                  { return o.term != 0 }
func (o *scriptedConsensus) Transferring() bool             { return o.transferring }
func (o *scriptedConsensus) Idle() bool                     { return int(o.applied) == len(o.proposals) }
func (o *scriptedConsensus) InvalidateLease()               { o.silent = true }

// Paused steps down, as raft does. From then on, ConfirmedIndex ignores the indexes that were set by
// the test.
func (o *scriptedConsensus) Paused() {
	o.calls = append(o.calls, "paused")
	o.term, o.confirms = 0, nil
}

func (o *scriptedConsensus) ConfirmedIndex(q replicate.Quorum) uint64 {
	if _, scripted := o.confirms[q]; q == replicate.QuorumMajority && !scripted {
		return o.commit
	}
	if o.term == 0 {
		return 0
	}
	if q == replicate.QuorumLeader {
		return max(o.confirms[q], o.commit)
	}
	return o.confirms[q]
}

// completingMachine completes each submission when its entry is applied.
type completingMachine struct {
	loop *Loop
	due  time.Time
}

func (m *completingMachine) AppendBatch(dst []byte, _ int64) []byte { return dst }
func (m *completingMachine) AppendSubmission(dst []byte, s entry.SessionID, seq uint64, _ []byte) []byte {
	return append(dst, byte(s), byte(seq))
}

func (m *completingMachine) Apply(_, index uint64, payload []byte) error {
	for s := range slices.Chunk(payload, 2) {
		m.loop.Complete(entry.SessionID(s[0]), uint64(s[1]), index, Outcome{Index: index})
	}
	return nil
}

func (m *completingMachine) Lead(uint64)                {}
func (m *completingMachine) Follow()                    {}
func (m *completingMachine) AfterRound()                {}
func (m *completingMachine) Proposed()                  {}
func (m *completingMachine) LoopEnded(error)            {}
func (m *completingMachine) NextDue() (time.Time, bool) { return m.due, true }

// loopUnderTest is a loop whose rounds the test runs by hand.
type loopUnderTest struct {
	*Loop
	t         *testing.T
	consensus *scriptedConsensus
	clock     time.Time
	ticked    time.Time
	told      []string
}

func newLoopUnderTest(t *testing.T, config Config) *loopUnderTest {
	u := &loopUnderTest{t: t, consensus: &scriptedConsensus{term: 1, confirms: make(map[replicate.Quorum]uint64)}, clock: time.Unix(1000, 0)}
	config.Logger, config.OnFailure = slog.New(slog.DiscardHandler), func(err error) { t.Error(err) }
	config.Now = func() time.Time { return u.clock }
	u.Loop = New(config)
	u.SetConsensus(u.consensus)
	u.SetMachine(&completingMachine{loop: u.Loop})
	u.Round()
	return u
}

const (
	atMajority = replicate.QuorumMajority
	atLeader   = replicate.QuorumLeader
	atAll      = replicate.QuorumAll
)

// submit proposes a submission with the given quorum, in an entry of its own.
func (u *loopUnderTest) submit(seq uint64, q replicate.Quorum, weak bool) {
	var onWeakQuorum func()
	if weak {
		onWeakQuorum = func() { u.told = append(u.told, fmt.Sprintf("%d early", seq)) }
	}
	u.Submit(&Submission{
		Session: 1, Seq: seq, Ops: []byte{1}, KeepOps: true, Quorum: q,
		OnWeakQuorum: onWeakQuorum,
		Done: func(o Outcome) {
			switch {
			case o.Err == nil:
				u.told = append(u.told, fmt.Sprintf("%d done", seq))
			case errors.Is(o.Err, ErrNotLeader):
				u.told = append(u.told, fmt.Sprintf("%d not leader", seq))
			default:
				u.told = append(u.told, fmt.Sprintf("%d %v", seq, o.Err))
			}
		},
	})
	u.Round()
}

// expect runs a round and checks the outcomes reported to the submitters.
func (u *loopUnderTest) expect(want ...string) {
	u.t.Helper()
	u.Round()
	if !slices.Equal(u.told, want) {
		u.t.Errorf("the outcomes are %q, want %q", u.told, want)
	}
	u.told = nil
}
