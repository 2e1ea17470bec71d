package broker

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/host/network"
	"github.com/mirrormq/mirrormq/replicate"
)

// Machine is what a broker runs on. It exists for this module's simulation, and may change in any release.
// The zero value is the real machine.
type Machine struct {
	// Files holds the data directory. Certificates and definitions are always read from the real file system,
	// and Check looks for the log only there.
	Files files.System
	// Network carries the listeners and the links. The login backends and a migration's HTTP calls always use the
	// real network. Host names and wildcard addresses need the real resolver and interfaces.
	Network network.Network
	// Bus replaces the embedded NATS server.
	Bus backbone.Bus
	// CPU replaces the process's CPU time and its limit, for the decision to move queues.
	CPU interface {
		Used() time.Duration
		Processors() float64
	}
	Scale Scale
}

// Scale makes a broker small, so that a short run reaches what a real broker does only after gigabytes or
// minutes. A zero field keeps the real value. A stream's arguments set the size of its files.
type Scale struct {
	// SegmentBytes and SlackBytes set the fields of log.Options with the same names.
	SegmentBytes int
	SlackBytes   int64
	// CheckpointBytes is how much a group's log grows between two checkpoints, at least.
	CheckpointBytes int64
	// ThinBytes is how many bytes of messages leave a group before it looks for entries to thin.
	ThinBytes int64
	// RetainBytes is how much of its log a group retains for a mirror that lags. A mirror that lags more gets a
	// checkpoint. RetainReachableBytes applies instead while the mirror answers its leader.
	RetainBytes, RetainReachableBytes uint64
	// RecentBytes is the size of a group's cache of recent entries. All caches together have twice that size.
	RecentBytes int64
	// FoundingPatience is how long a majority of founders waits for the silent ones.
	FoundingPatience time.Duration
	// FoundingDelay is how long empty founders listen for the brokers of a former cluster.
	FoundingDelay time.Duration
	// QueueRest is how long the load leaves a queue in its group after a move.
	QueueRest time.Duration
}

// files returns the file system that holds the data directory.
func (c Config) files() files.System { return files.OrOS(c.Machine.Files) }

// network returns the network on which the broker listens and dials.
func (c Config) network() network.Network {
	if c.Machine.Network == nil {
		return network.Real{}
	}
	return c.Machine.Network
}

func (c Config) dataDirectory() datadir.Directory {
	return datadir.Directory{Files: c.files(), Path: c.Data}
}

// sharedRaft returns the settings that all durable groups share. Each call makes a new budget for their caches.
func (c Config) sharedRaft() replicate.Config {
	s := c.Machine.Scale
	recent := raftgroup.RecentBudget(c.MemoryLimit)
	if s.RecentBytes > 0 {
		recent = replicate.NewBudget(2*s.RecentBytes, s.RecentBytes)
	}
	return replicate.Config{
		Recent: recent, RetainReachable: s.RetainReachableBytes, RetainUnreachable: s.RetainBytes, RetainFollower: s.RetainBytes,
	}
}
