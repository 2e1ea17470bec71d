package standby

import (
	"fmt"
	"io"
	"sync/atomic"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/replicate"
)

// replica is a raft group whose state is its applied index. It has the voters b1 and b2, and the learner s1.
type replica struct {
	raftgroup.Snapshotter
	broker      *testBroker
	loop        *raftgroup.Loop
	node        *replicate.Node
	checkpoints *raftgroup.Checkpointer
	applied     uint64
	told        replicate.Status
	// At b1, the mirror b2 answers all messages unless one of these is set.
	mirrorStoresNothing, mirrorIsSilent atomic.Bool
}

func (b *testBroker) startReplica(g entry.GroupID) *replica {
	r := &replica{broker: b, loop: raftgroup.New(raftgroup.Config{Logger: quiet, OnFailure: b.Life.Fail})}
	config := replicate.Config{
		Group: g, ID: b.Layout.ID(), Members: replicate.Members{Voters: []uint64{1, 2}, Learners: []uint64{3}},
		Log: raftgroup.Storage{Log: b.Log}, Transport: r, Notify: r.loop.Notify, Logger: quiet,
	}
	if b.Layout.StandsBy() {
		config.CommitLimit = func() uint64 { return b.CommitLimit(g) }
	}
	var err error
	r.node, err = replicate.New(config)
	testsupport.Must(b.t, err)
	r.checkpoints = raftgroup.NewCheckpointer(raftgroup.CheckpointConfig{Group: g, Node: r.node, Log: b.Log, Logger: quiet})
	r.checkpoints.SetState(r)
	r.loop.SetConsensus(raftgroup.Raft{Node: r.node})
	r.loop.SetMachine(r)
	b.replicas.Put(g, r)
	go r.loop.Run()
	b.t.Cleanup(r.loop.Stop)
	return r
}

// do runs f on the loop, and waits for all that follows from it.
func (r *replica) do(f func() error) {
	r.broker.t.Helper()
	failure, err := raftgroup.Ask(r.broker.t.Context(), r.loop, f)
	testsupport.Must(r.broker.t, err)
	testsupport.Must(r.broker.t, failure)
	synctest.Wait()
}

func (r *replica) status() replicate.Status {
	s, err := raftgroup.Ask(r.broker.t.Context(), r.loop, r.node.Status)
	testsupport.Must(r.broker.t, err)
	return s
}

// receive plays b1, which has committed the entries up to an index.
func (r *replica) receive(upto uint64) {
	last := r.status().Last
	m := &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: new(uint64(1)), To: new(uint64(3)), Term: new(uint64(1)),
		LogTerm: &last.Term, Index: &last.Index, Commit: &upto,
	}
	for index := last.Index + 1; index <= upto; index++ {
		m.Entries = append(m.Entries, &raftpb.Entry{Term: new(uint64(1)), Index: &index})
	}
	r.do(func() error { return r.node.Step(m) })
}

// Send plays the mirror b2.
func (r *replica) Send(messages []*raftpb.Message) {
	for _, m := range messages {
		reply := &raftpb.Message{From: new(m.GetTo()), To: new(m.GetFrom()), Term: new(m.GetTerm()), Context: m.GetContext()}
		switch kind := m.GetType(); {
		case m.GetTo() != 2 || r.mirrorIsSilent.Load():
		case kind == raftpb.MsgPreVote:
			reply.Type = raftpb.MsgPreVoteResp.Enum()
		case kind == raftpb.MsgVote:
			reply.Type = raftpb.MsgVoteResp.Enum()
		case kind == raftpb.MsgHeartbeat:
			reply.Type = raftpb.MsgHeartbeatResp.Enum()
		case kind == raftpb.MsgApp && !r.mirrorStoresNothing.Load():
			reply.Type = raftpb.MsgAppResp.Enum()
			reply.Index = new(m.GetIndex() + uint64(len(m.GetEntries())))
		}
		if reply.Type != nil {
			r.loop.Call(func() { _ = r.node.Step(reply) }) // An error also fails the loop.
		}
	}
}

// submit asks for an entry, as a client's publish does.
func (r *replica) submit() {
	r.do(func() error {
		r.loop.SubmitInternal(&raftgroup.Submission{Done: func(raftgroup.Outcome) {}})
		return nil
	})
}

func (*replica) AppendBatch(dst []byte, _ int64) []byte { return dst }

func (*replica) AppendSubmission(dst []byte, _ entry.SessionID, sequence uint64, _ []byte) []byte {
	return append(dst, byte(sequence))
}

func (r *replica) Apply(term, index uint64, payload []byte) error {
	r.applied = index
	r.checkpoints.EntryApplied(term, index, len(payload))
	for _, sequence := range payload {
		r.loop.Complete(0, uint64(sequence), index, raftgroup.Outcome{})
	}
	return nil
}

func (r *replica) AfterRound() {
	if now := r.node.Status(); now != r.told {
		r.told = now
		r.broker.progress.Notify()
	}
}

func (r *replica) Snapshot() func(io.Writer) error {
	applied := r.applied
	return func(w io.Writer) error {
		_, err := fmt.Fprint(w, applied)
		return err
	}
}

func (*replica) Proposed()                           {}
func (*replica) Lead(uint64)                         {}
func (*replica) Follow()                             {}
func (*replica) NextDue() (due time.Time, idle bool) { return due, false }
func (*replica) LoopEnded(error)                     {}
func (*replica) Weight() int64                       { return 0 }
