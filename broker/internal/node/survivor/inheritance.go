package survivor

import (
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/node/standby"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
)

// This file rebuilds the groups of a promoted standby. The entries after the cut are a log's tail. The last ones may
// not be committed, but the former site could have committed them, as any new leader commits its log.

// inheritedGroup is a queue group with its tail, but without the tail's removals.
type inheritedGroup struct {
	id    entry.GroupID
	log   *log.Log
	state *queue.Machine
	tail  *queue.Tail
	// at holds the new cluster's first term, and the last index that the log or the promotion has used.
	at entry.Position
}

// inheritGroup replays a group's log, and writes its streams' files.
func (p *promotion) inheritGroup(id entry.GroupID, known *topology.State) (*inheritedGroup, error) {
	state, _, err := raftgroup.Restore(p.log, id, queue.NewMachine, queue.Restore)
	if err != nil {
		return nil, err
	}
	streams, err := openStreams(streamsConfig(p.data, id), state)
	if err != nil {
		return nil, err
	}
	defer streams.Close()
	// After a catch-up has begun, the group may have applied more than the cut, and removed the files of streams.
	hard, _ := p.log.HardState(id)
	counted := max(p.record.Cut.Of(id).Index, hard.Commit, state.Applied())
	if err := replayRange(p.log, id, state.Applied(), counted, applyToQueues(state, streams)); err != nil {
		return nil, err
	}
	g := &inheritedGroup{id: id, log: p.log, state: state, tail: queue.NewTail(state), at: p.lastUsed(id)}
	_, last, _ := p.log.Bounds(id)
	err = replayRange(p.log, id, counted, last.Index, func(_, index uint64, payload []byte) error {
		var fx queue.Effects
		err := g.tail.Apply(index, payload, &fx)
		streams.Apply(fx.Streams, index)
		return err
	})
	if err != nil {
		return nil, err
	}
	streams.Apply(jumpStreams(known, state, state.Queues()...), state.Applied())
	if err := streams.Sync(); err != nil {
		return nil, err
	}
	// Only a catch-up takes a group beyond its cut.
	if counted > p.record.Cut.Of(id).Index {
		if err := g.removeBodiless(p.record.Cut.NeedOf(id).Index, counted); err != nil {
			return nil, err
		}
	}
	return g, p.reviveSaved(g)
}

// removeBodiless removes the messages whose bodies a catch-up has omitted, because they were acked while it ran. It
// reads all messages in a range of entries, which excludes its lower bound.
func (g *inheritedGroup) removeBodiless(after, upto uint64) error {
	if err := g.apply(nil); err != nil {
		return err
	}
	var buffer []byte
	g.tail.RemoveIf(func(ref entry.Ref) bool {
		var err error
		if after < ref.Index && ref.Index <= upto {
			_, buffer, err = g.log.ReadPart(g.id, ref, buffer)
		}
		return errors.Is(err, log.ErrNotFound) // The broker reports any other error when it reads the message.
	})
	return nil
}

// reviveSaved brings back the messages that a catch-up has removed from a group after the cut.
func (p *promotion) reviveSaved(g *inheritedGroup) error {
	cut := p.record.Cut
	if cut.Of(g.id).Index == 0 { // The group is newer than the cut, and so are all its queues.
		g.tail.Revive(queue.NewTail(queue.NewMachine()))
	}
	if !p.isSaved(g.id) {
		return nil
	}
	saved, err := standby.ReadSaved(p.data, g.id, queue.Restore)
	if err != nil {
		return err
	}
	needed := queue.NewTail(saved)
	err = replayRange(p.log, g.id, saved.Applied(), cut.NeedOf(g.id).Index, func(_, index uint64, payload []byte) error {
		return needed.Apply(index, payload, new(queue.Effects))
	})
	if err == nil {
		g.tail.Revive(needed)
	}
	return err
}

// apply applies a made-up entry that needs no place in the log.
func (g *inheritedGroup) apply(payload []byte) error {
	g.at.Index++
	return g.tail.Apply(g.at.Index, payload, new(queue.Effects))
}

// store applies a made-up entry with messages. The log takes it like a catch-up's entry, so it joins the group only
// together with the new checkpoint.
func (g *inheritedGroup) store(payload []byte) error {
	if err := g.apply(payload); err != nil {
		return err
	}
	written := make(chan error, 1)
	g.log.Refill(g.id, []log.Entry{{Term: g.at.Term, Index: g.at.Index, Payload: payload}}, func(err error) { written <- err })
	return <-written
}

// batchOf returns an entry with one submission. Session 0 stands for the leader, and needs no sequence number.
func batchOf(now int64, ops []byte) []byte {
	return queue.AppendSubmission(queue.AppendBatch(nil, now), 0, 0, ops)
}

// inheritedTopology is the topology with all of its tail, so that each deleted user or right stays deleted.
type inheritedTopology struct {
	state *topology.State
	atCut *topology.State
	// deleted holds the last records of the queues that were deleted after the cut.
	deleted map[entry.QueueID]*topology.Queue
	at      entry.Position // of the new checkpoint
}

func (p *promotion) inheritTopology() (*inheritedTopology, error) {
	atCut, err := p.topologyAtCut()
	if err != nil {
		return nil, err
	}
	state, _, err := raftgroup.Restore(p.log, entry.Topology, topology.New, topology.Restore)
	if err != nil {
		return nil, err
	}
	t := &inheritedTopology{state: state, atCut: atCut, deleted: map[entry.QueueID]*topology.Queue{}, at: p.lastUsed(entry.Topology)}
	t.at.Index++
	for _, q := range atCut.Registry().Unsorted() {
		if state.QueueByID(q.ID) == nil { // A catch-up may have skipped its deletion.
			t.deleted[q.ID] = q
		}
	}
	_, last, _ := p.log.Bounds(entry.Topology)
	err = replayRange(p.log, entry.Topology, state.Applied(), last.Index, func(term, index uint64, payload []byte) error {
		var fx topology.Effects
		state.SetTerm(term)
		err := state.Apply(index, payload, &fx)
		for _, q := range fx.QueuesDeleted {
			if index > atCut.Applied() {
				t.deleted[q.ID] = q
			}
		}
		return err
	})
	// A shovel's position in a stream is its ack.
	state.Parameters().RewindPositions(atCut.Parameters())
	return t, err
}

func (p *promotion) topologyAtCut() (*topology.State, error) {
	if p.isSaved(entry.Topology) {
		return standby.ReadSaved(p.data, entry.Topology, topology.Restore)
	}
	state, _, err := raftgroup.Restore(p.log, entry.Topology, topology.New, topology.Restore)
	if err != nil {
		return nil, err
	}
	return state, replayRange(p.log, entry.Topology, state.Applied(), p.record.Cut.Of(entry.Topology).Index, applyToTopology(state))
}
