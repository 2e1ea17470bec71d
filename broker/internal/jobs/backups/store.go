// Package backups makes backups of the running cluster, and restores them. Package internal/model/backupfile
// defines their format.
//
//	backup   1. capture all queue groups, each at one committed index (bodies.Source.Backlog), and then
//	            add the messages that have arrived meanwhile (bodies.Backlog.Complete)
//	         2. then capture the topology, so that it has a record of every captured queue
//	         3. write the topology, MQTT's state, the streams, and the groups' messages one after the other
//	restore  1. read the topology, and compare it with the current one to make a plan
//	         2. declare vhosts, exchanges and queues, fill the streams, and create the bindings
//	         3. enqueue the messages, through the groups' gateways like any publish
//	         4. create MQTT's sessions and retained messages
//	         5. create users and permissions last, so that clients see only complete data
//
// The groups are captured at almost the same time. The entries that a capture refers to stay in the
// log until they are read: see capture.Capture.
//
// A backup has the highest ids of a stream's own producers, but not the sequence numbers of
// idempotent producers. Each group tracks these numbers for its own
// queues, and a restored queue may be assigned to another group. Suppose that the numbers were
// restored, and that a publish had reached only some of that group's queues. If the producer resent
// the publish, the group could drop it as a duplicate, and the other queues would never get it.
package backups

import (
	"context"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/bodies"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Config holds a Store's settings and its dependencies on the rest of the broker.
type Config struct {
	Name, Version string
	// AckQuorum is the default ack quorum, for queues that don't set their own.
	AckQuorum string
	// MaxMessageSize bounds a message's body, in bytes.
	MaxMessageSize int64
	Layout         *placement.Layout
	Gateways       *base.Table[entry.GroupID, *gateway.Client]
	Metadata       *metadata.Store
	Bodies         *bodies.Source
	// AwaitRoom is room.Gate.Await.
	AwaitRoom func(ctx context.Context, patience time.Duration) (alarm string)
	// DiskAlarm describes a disk alarm, such as "b1 is low on disk", or returns "" if there is none.
	DiskAlarm func() string
	// SetAside asks the running brokers for the losses that they name. It may be nil.
	SetAside func(context.Context) []apitypes.SetAside
	// Clock gives the date, because a backup has only dates. It may be nil.
	Clock *clustertime.Clock
	// CallContext bounds how long a change may wait for other brokers.
	CallContext func(context.Context) (context.Context, context.CancelFunc)
}

// Store makes and restores backups.
type Store struct{ Config }

func New(c Config) *Store { return &Store{c} }

// catchUp waits until every topology change committed so far is applied locally.
func (s *Store) catchUp(ctx context.Context) error {
	ctx, cancel := s.CallContext(ctx)
	defer cancel()
	err := s.Metadata.CatchUp(ctx)
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		return fmt.Errorf("the topology has no leader that a majority follows: %w", err)
	}
	return nil
}
