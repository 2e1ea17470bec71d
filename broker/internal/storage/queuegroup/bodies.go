package queuegroup

import (
	"fmt"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// Bodies keeps a group's entries, which hold the bodies of its messages.
type Bodies interface {
	// Recent returns an applied entry's payload if it is in memory. Safe from any goroutine.
	Recent(index uint64) ([]byte, bool)
	// Read returns an entry's payload, appended to dst[:0]. It may read the disk. Safe from any
	// goroutine.
	Read(index uint64, dst []byte) ([]byte, error)
	// ReadPart is like Read for one message: see log.Log.ReadPart.
	ReadPart(ref entry.Ref, buffer []byte) (part, grown []byte, err error)
	// Release drops entries that hold no live message.
	Release(indexes []uint64)
	// Retain releases every entry that is not live. It is called after a restart, and after a
	// checkpoint has replaced the log.
	Retain(live func(index uint64) bool)
}

// LogBodies are the bodies of a durable group: the ring of its recent entries, and the log.
type LogBodies struct {
	Log   *log.Log
	Group entry.GroupID
	Ring  *replicate.Ring
}

// Recent implements Bodies.
func (b LogBodies) Recent(index uint64) ([]byte, bool) { return b.Ring.Get(index) }

func (b LogBodies) Read(index uint64, dst []byte) ([]byte, error) {
	return b.Log.Read(b.Group, index, dst)
}

func (b LogBodies) ReadPart(ref entry.Ref, buffer []byte) (part, grown []byte, err error) {
	return b.Log.ReadPart(b.Group, ref, buffer)
}

func (b LogBodies) Release(indexes []uint64) { b.Log.Release(b.Group, indexes...) }

func (b LogBodies) Retain(live func(uint64) bool) { b.Log.ReleaseExcept(b.Group, live) }

// MemoryBodies are the bodies of an in-memory group.
type MemoryBodies struct{ Log *raftgroup.MemoryLog }

// Recent implements Bodies.
func (b MemoryBodies) Recent(index uint64) ([]byte, bool) { return b.Log.Payload(index) }

func (b MemoryBodies) Read(index uint64, _ []byte) ([]byte, error) {
	return nil, fmt.Errorf("in-memory entry %d: %w", index, log.ErrNotFound)
}

func (b MemoryBodies) ReadPart(ref entry.Ref, buffer []byte) (part, grown []byte, err error) {
	_, err = b.Read(ref.Index, nil)
	return nil, buffer, err
}

func (b MemoryBodies) Release(indexes []uint64) { b.Log.Release(indexes) }

func (b MemoryBodies) Retain(func(uint64) bool) {}

// releaseBodies drops the entries that were released in this round, unless traces may still need them.
func (g *Group) releaseBodies() {
	g.examineWaiting()
	if len(g.released) > 0 && !g.tracing.examining && !g.keepsFormerState() {
		g.Bodies.Release(g.holds.releasable(g.released))
		g.released = g.released[:0]
	}
}

// maxInlineToCopy limits the body bytes that are sent with deliveries to a broker that has a replica of
// the group. If the bodies are not sent, that broker reads them from its replica. For that to work, the
// leader must send every entry and every new commit index to that replica without delay (see lazy appends
// in package replicate). Up to this size, it is cheaper to send the bodies with the deliveries.
const maxInlineToCopy = 16 << 10

// inlineBodies returns the bodies to send along with deliveries. It returns them only if the
// receiving broker has no replica of the group, or if the bodies are small. It takes only bodies that
// are in memory, up to gateway.MaxInlineBytes, and only if the link has room. The receiver fetches
// the rest, or reads them from its replica.
func (g *Group) inlineBodies(to *gateway.Session, deliveries []queue.Delivery) [][]byte {
	if g.config.Cluster == nil || (g.config.Cluster.Votes(g.ID(), to.Broker()) && (to.IsLocal() || !areSmall(deliveries))) {
		return nil
	}
	bodies := make([][]byte, len(deliveries))
	size := 0
	for i := range deliveries {
		ref := deliveries[i].Ref
		payload, there := g.Bodies.Recent(ref.Index)
		if !there || size+int(ref.Size) > gateway.MaxInlineBytes {
			continue
		}
		bodies[i], _ = ref.In(payload) // The receiver's own read reports an error.
		size += int(ref.Size)
	}
	if size > 0 && g.config.Cluster.Room(to.Broker(), size) {
		return bodies
	}
	return nil
}

func areSmall(deliveries []queue.Delivery) bool {
	size := 0
	for i := range deliveries {
		size += int(deliveries[i].Ref.Size)
	}
	return size <= maxInlineToCopy
}
