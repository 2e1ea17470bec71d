package grouping

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Topology is this broker's replica of the topology. metadata.Store documents the methods.
type Topology interface {
	View(func(*topology.State))
	QueueByID(entry.QueueID) *topology.Queue
	Members() *memberlist.Members
	Await(ctx context.Context, holds func(*topology.State) bool) error

	Change(ctx context.Context, ops []byte) ([]topology.OpResult, error)
	Commit(ctx context.Context, ops []byte) (raftgroup.Outcome, error)
	CatchUp(context.Context) error
}
