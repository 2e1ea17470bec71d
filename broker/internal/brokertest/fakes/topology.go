package fakes

import (
	"context"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// Topology is a topology without a log, for one goroutine.
type Topology struct{ State *topology.State }

// NewTopology returns a new topology that has applied the ops.
func NewTopology(t *testing.T, ops []byte) Topology {
	fake := Topology{topology.New()}
	_, err := fake.Change(t.Context(), ops)
	testsupport.Must(t, err)
	return fake
}

func (t Topology) View(f func(*topology.State)) { f(t.State) }

// Change applies the ops at once.
func (t Topology) Change(_ context.Context, ops []byte) ([]topology.OpResult, error) {
	var fx topology.Effects
	index := t.State.Applied() + 1
	if err := t.State.Apply(index, topology.AppendSubmission(topology.AppendBatch(nil, 1), 1, index, ops), &fx); err != nil {
		return nil, err
	}
	return fx.Results[0].Ops, nil
}
