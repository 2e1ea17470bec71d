// Package upgrade brings the data of earlier releases up to date, before a starting broker serves clients. The rest of
// the broker then meets only the formats of this release and of the last one.
//
// Each start runs all steps of one table. A step looks at the data to see whether anything is left to do, and stores no
// progress of its own. So a broker may be killed at any point, and all brokers may run a step at the same time.
//
// Log entries are never converted, because messages are offsets into them. The state machines still apply the ops
// of earlier releases, in their files old_*.go.
package upgrade

import (
	"context"
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/room"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// steps lists the steps in their order. Each may rely on the earlier ones.
var steps = []struct {
	waitsFor string // why the broker is not ready meanwhile
	run      func(context.Context, *Broker) error
}{
	{"the brokers have yet to agree on the format level", raiseLevel},
	{"the brokers are finishing the moves of queues that an earlier release has begun", finishMoves},
}

// Broker holds the parts of a broker that the steps need.
type Broker struct {
	base.Runtime
	Topology    Topology
	Gateways    *base.Table[entry.GroupID, *gateway.Client]
	Groups      *base.Table[entry.GroupID, *queuegroup.Group]
	Bodies      func(context.Context) Bodies
	Room        *room.Gate // may be nil
	SetNotReady func(why string)
}

// Topology is this broker's replica of the topology. metadata.Store documents the methods.
type Topology interface {
	View(func(*topology.State))
	Commit(ctx context.Context, ops []byte) (raftgroup.Outcome, error)
	ReachLowestLevel(context.Context) error
}

// Bodies reads messages, for one goroutine. bodies.Reader documents the methods.
type Bodies interface {
	Content(entry.GroupID, entry.Ref) (entry.Content, error)
	Session(entry.GroupID, entry.Ref) (entry.SessionID, error)
	Release()
}

// Run takes all steps. It costs nothing if the data are up to date. REQUIRES: the topology has caught up.
func Run(ctx context.Context, b Broker) error {
	for _, step := range steps {
		b.SetNotReady(step.waitsFor)
		if err := step.run(ctx, &b); err != nil {
			return err
		}
	}
	return nil
}

// raiseLevel raises the cluster to topology.LowestLevel. The majority may be lost and regained meanwhile.
func raiseLevel(ctx context.Context, b *Broker) error {
	for {
		if err := b.Topology.ReachLowestLevel(ctx); !errors.Is(err, raftgroup.ErrPublishTimeout) {
			return err
		}
	}
}
