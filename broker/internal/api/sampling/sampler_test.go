package sampling

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// fakeSource is a standalone broker whose numbers the test sets between rounds.
type fakeSource struct {
	notReady  error
	queues    []apitypes.Queue
	changed   []apitypes.QueueName
	described int // how many queues the last call of Describe has asked for
}

func (f *fakeSource) QueueNames() (names []apitypes.QueueName) {
	for i := range f.queues {
		names = append(names, f.queues[i].Key())
	}
	return names
}

func (f *fakeSource) ChangedQueues() (changed []apitypes.QueueName) {
	changed, f.changed = f.changed, nil
	return changed
}

func (f *fakeSource) Describe(names []apitypes.QueueName) []apitypes.Queue {
	f.described = len(names)
	return slices.DeleteFunc(f.Queues(), func(q apitypes.Queue) bool {
		_, isAsked := slices.BinarySearchFunc(names, q.Key(), apitypes.QueueName.Compare)
		return !isAsked
	})
}

func (f *fakeSource) Ready() error                         { return f.notReady }
func (f *fakeSource) Queues() []apitypes.Queue             { return slices.Clone(f.queues) }
func (*fakeSource) View(func(*topology.State))             {}
func (*fakeSource) Totals([]apitypes.Queue) figures.Totals { return figures.Totals{} }
func (*fakeSource) Exchanges() []apitypes.Exchange {
	return []apitypes.Exchange{{Vhost: "/", Name: "x"}}
}
func (*fakeSource) Connections() []apitypes.Connection         { return nil }
func (*fakeSource) Channels() []apitypes.Channel               { return []apitypes.Channel{{Name: "c"}} }
func (*fakeSource) VhostCounters() map[string]figures.Counters { return nil }
func (*fakeSource) ClientCases(time.Time) apitypes.ClientCases { return nil }

// newSampler returns a sampler of a broker with one empty queue.
func newSampler() (*Sampler, *fakeSource) {
	f := &fakeSource{queues: []apitypes.Queue{{Vhost: "/", Name: "q", State: "running"}}}
	return New(Config{Source: f, AskReports: func(context.Context) map[string]*ClientReport { return nil }}), f
}

func TestRoundsRunFromStartToStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newSampler()
		s.Start()
		<-time.After(2*DefaultInterval + time.Second)
		s.Stop()
		s.Stop()
		<-time.After(2 * DefaultInterval)
		if s.mu.round != 3 {
			t.Errorf("%d rounds were taken, want one at the start and one after each of two intervals", s.mu.round)
		}
	})
}

func TestOnlyTheFirstRoundWaitsForAReadyBroker(t *testing.T) {
	s, f := newSampler()
	for i, step := range []struct {
		notReady error
		rounds   uint64
	}{{errors.New("starting"), 0}, {nil, 1}, {errors.New("partitioned"), 2}} {
		f.notReady = step.notReady
		s.Sample(t.Context(), time.Unix(1000+5*int64(i), 0))
		if s.mu.round != step.rounds {
			t.Errorf("with the readiness %v, %d rounds are recorded, want %d", step.notReady, s.mu.round, step.rounds)
		}
	}
}

func TestADeletedQueueIsForgotten(t *testing.T) {
	s, f := newSampler()
	f.queues = append(f.queues, apitypes.Queue{Vhost: "/", Name: "deleted"})
	s.Sample(t.Context(), time.Unix(1000, 0))
	f.queues = f.queues[:1]
	s.Sample(t.Context(), time.Unix(1005, 0))
	if n := len(s.mu.queues); n != 1 {
		t.Fatalf("samples are kept for %d queues after one of two was deleted, want 1", n)
	}
}

func TestExchangesAndChannelsAreSampledOnDemand(t *testing.T) {
	s, _ := newSampler()
	now := time.Unix(1000, 0)
	sampled := func(rounds int) int {
		for range rounds {
			now = now.Add(DefaultInterval)
			s.Sample(t.Context(), now)
		}
		return len(s.mu.exchanges) + len(s.mu.channels)
	}
	if n := sampled(2); n != 0 {
		t.Errorf("%d objects are sampled before any demand, want 0", n)
	}
	s.Demand()
	if n := sampled(demandRounds); n != 2 {
		t.Errorf("%d objects are sampled in the last round of the demand, want 2", n)
	}
	if n := sampled(1); n != 0 {
		t.Errorf("%d objects are still sampled after the demand has ended, want 0", n)
	}
}
