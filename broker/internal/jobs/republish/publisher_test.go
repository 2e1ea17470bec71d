package republish

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// job is a Publisher whose gateways to the groups 1 and 2 have no leader.
type job struct {
	*Publisher
	codes []queue.Code
}

func newJob(c Config) *job {
	c.Gateways, c.Window = new(base.Table[entry.GroupID, *gateway.Client]), 2
	for _, g := range []entry.GroupID{1, 2} {
		c.Gateways.Put(g, gateway.NewClient(gateway.Config{Group: g}))
	}
	return &job{Publisher: New(c)}
}

func (j *job) add(q topology.Queue) {
	j.Add([]*topology.Queue{&q}, func(ops []byte, to []entry.QueueID) []byte { return queue.AppendEnqueue(ops, to, 0) },
		func(r queue.OpResult) { j.codes = append(j.codes, r.Code) })
}

func TestEachOpGetsItsResult(t *testing.T) {
	const ok, full, gone = queue.OK, queue.Full, queue.NoQueue
	for name, c := range map[string]struct {
		outcome raftgroup.Outcome
		want    []queue.Code
		fails   bool
	}{
		"all are stored":     {raftgroup.Outcome{Index: 1}, []queue.Code{ok, ok, ok}, false},
		"two are not stored": {raftgroup.Outcome{Index: 1, Ops: []queue.OpResult{{Op: 0, Code: full}, {Op: 2, Code: gone}}}, []queue.Code{full, ok, gone}, false},
		"one is too old":     {raftgroup.Outcome{Index: 1, Ops: []queue.OpResult{{Op: 1, Code: queue.TooOld}}}, []queue.Code{ok, ok}, true},
		"the batch is late":  {raftgroup.Outcome{Err: raftgroup.ErrPublishTimeout}, nil, true},
	} {
		j := newJob(Config{})
		for range 3 {
			j.add(topology.Queue{Group: 1})
		}
		j.pending[1].outcome = c.outcome
		if err := j.pending[1].report(); (err != nil) != c.fails || !slices.Equal(j.codes, c.want) {
			t.Errorf("%s: got %v and the error %v, want %v (with an error: %v)", name, j.codes, err, c.want, c.fails)
		}
	}
}

func TestALostGroupStoresNothingAndAnotherGroupsErrorHidesNoResult(t *testing.T) {
	j := newJob(Config{})
	j.config.Gateways.Get(1).Stop(raftgroup.ErrStopping)
	j.add(topology.Queue{Group: 1})
	j.add(topology.Queue{Group: 2})
	if err := errors.Join(j.Submit(t.Context(), 1), j.Submit(t.Context(), 2)); err != nil {
		t.Fatal(err)
	}
	j.config.Gateways.Get(2).MarkGone()
	j.config.Gateways.Get(2).EndGone()
	if err := j.Flush(t.Context()); !errors.Is(err, raftgroup.ErrStopping) || !slices.Equal(j.codes, []queue.Code{queue.NoQueue}) {
		t.Errorf("got %v and the error %v, want [no-queue] and %v", j.codes, err, raftgroup.ErrStopping)
	}
}

func TestACancelledJobWithdrawsItsSubmissions(t *testing.T) {
	j := newJob(Config{NoTimeout: true})
	j.add(topology.Queue{Group: 1})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	err := j.Flush(ctx)
	j.config.Gateways.Get(1).MarkGone() // This answers every submission that the gateway still has.
	j.config.Gateways.Get(1).EndGone()
	if !errors.Is(err, context.Canceled) || len(j.answers) > 0 {
		t.Errorf("got the error %v and %d answers, want %v and none", err, len(j.answers), context.Canceled)
	}
}

func TestABatchWaitsForItsStrongestQuorumAndAtLeastAMajority(t *testing.T) {
	quorums := queueargs.NewAckQuorums(3, "leader")
	j := newJob(Config{Quorums: &quorums})
	for i, want := range []replicate.Quorum{replicate.QuorumMajority, replicate.QuorumAll, replicate.QuorumAll} {
		j.add(topology.Queue{ID: entry.QueueID(i), Group: 1, AckQuorum: []string{"", "all", "majority"}[i]})
		if got := j.pending[1].Quorum; got != want {
			t.Errorf("with %d queues, the quorum is %v, want %v", i+1, got, want)
		}
	}
}

func TestACancelledJobThatDrainsLearnsItsResults(t *testing.T) {
	j := newJob(Config{NoTimeout: true, Drains: true})
	j.add(topology.Queue{Group: 1})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	err := j.Flush(ctx)
	j.config.Gateways.Get(1).MarkGone()
	j.config.Gateways.Get(1).EndGone()
	j.Drain(t.Context())
	if !errors.Is(err, context.Canceled) || !slices.Equal(j.codes, []queue.Code{queue.NoQueue}) {
		t.Errorf("got %v and the error %v, want [no-queue] and %v", j.codes, err, context.Canceled)
	}
}
