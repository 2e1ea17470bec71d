// Package replica holds the state that all parts of a queue group work on: see package queuegroup.
// It knows none of those parts.
package replica

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// Topology is the broker's copy of the topology. It may lag behind the group's log.
type Topology interface {
	// View runs f with the topology.
	View(f func(*topology.State))
	// FormatLevel returns the cluster's format level. Unlike View, it takes no lock.
	FormatLevel() uint64
}

// Replica owns this broker's copy of a group's queues, the group's clock, and the ops that the leader will propose next.
//
// A checkpoint replaces State, and each term has a new Dispatcher. So a part must not store either pointer.
type Replica struct {
	// Any goroutine may read these fields.
	ID       entry.GroupID
	InMemory bool // the group has neither a log on disk nor mirrors
	Loop     *raftgroup.Loop
	Bodies   Bodies
	Topology Topology
	Clock    *clustertime.Group

	// The remaining fields belong to the loop's goroutine.
	State *queue.Machine
	// Dispatcher is nil while another broker leads.
	Dispatcher *queue.Dispatcher
	// OwnOps holds the ops that the group itself will propose in the next entry.
	OwnOps []byte
}

// Time returns the group's time in Unix nanoseconds. A mirror gets an estimate.
func (r *Replica) Time() int64 { return r.Clock.Now(r.State.Now()) }

// ProposeOwn submits OwnOps to the loop now, instead of leaving them for the next entry. They follow the submissions
// that are already pending, and a later call of Loop.After waits for them.
func (r *Replica) ProposeOwn() {
	ops := append(raftgroup.TakeOps(), r.OwnOps...)
	r.OwnOps = r.OwnOps[:0]
	r.Loop.SubmitInternal(&raftgroup.Submission{Ops: ops})
}

// Record returns a queue's record, or nil if the local topology lacks the queue.
func (r *Replica) Record(q entry.QueueID) (record *topology.Queue) {
	r.Topology.View(func(s *topology.State) { record = s.QueueByID(q) })
	return record
}

// MayUseFormats reports whether the cluster has reached topology.LowestLevel, the lowest format level that this
// release writes. Below that level, a broker of an older release may be unable to read what the group writes.
// Clients' requests need no such check, because a starting broker raises the cluster to that level before it serves
// clients. But it can lead a group earlier. So the group must check before it writes data that no client has asked
// for, such as the settings from a policy. Safe from any goroutine.
func (r *Replica) MayUseFormats() bool {
	return r.Topology.FormatLevel() >= topology.LowestLevel
}
