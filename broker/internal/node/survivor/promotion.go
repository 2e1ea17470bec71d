package survivor

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/standby"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// promotion rewrites a standby's data. Each group gets a checkpoint with its state at the cut, in which this broker
// is the only voter. The checkpoint lies beyond the log's end, so it replaces the entries that had arrived after
// the cut.
//
// The standby's record supplies the cut, and the new cluster's member list (Promoted).
//
// A catch-up is the transfer of a leader's checkpoint to a lagging replica. It may take a group beyond the cut. The
// record lists such groups (Saved), and separate files hold their states at the cut.
type promotion struct {
	data   datadir.Directory
	log    *log.Log
	record standby.Record
}

// Promote turns the data of a standby into those of a new cluster. An interrupted call must be repeated.
// REQUIRES: r.Promoted is set.
func Promote(data datadir.Directory, l *log.Log, r standby.Record) error {
	p := promotion{data, l, r}
	for g := 1; g < len(r.Promoted.Groups); g++ {
		if err := p.rewriteQueues(entry.GroupID(g)); err != nil {
			return fmt.Errorf("group %d: %w", g, err)
		}
	}
	if err := p.rewriteTopology(); err != nil {
		return fmt.Errorf("the topology: %w", err)
	}
	// A promise records how far a dropped replica had acknowledged its log. The new cluster relies on no such ack.
	promises, err := datadir.OpenPromises(data)
	if err != nil {
		return err
	}
	if err := errors.Join(promises.Void(), datadir.KeepPromoted(data, r.Promoted)); err != nil {
		return err
	}
	// The empty record marks the promotion as complete.
	return standby.Record{}.Write(data)
}

// restore returns a group's state at or before the cut, or the one that an interrupted promotion has written.
func restore[T any](p promotion, g entry.GroupID, fresh func() T, decode func(io.Reader) (T, error)) (T, error) {
	switch {
	case p.record.Cut.Of(g).Index == 0:
		return fresh(), nil // The cut includes no entry of this group.
	case slices.Contains(p.record.Saved, g):
		return standby.ReadSaved(p.data, g, decode)
	}
	state, _, err := raftgroup.Restore(p.log, g, fresh, decode)
	return state, err
}

// rewriteQueues brings a queue group and its streams' files to the cut, and writes the group's new checkpoint.
func (p promotion) rewriteQueues(g entry.GroupID) error {
	state, err := restore(p, g, queue.NewMachine, queue.Restore)
	if err != nil {
		return err
	}
	config := streamsConfig(p.data, g)
	if slices.Contains(p.record.Saved, g) {
		// The saved state may list segments of streams whose files a catch-up has removed since.
		forgetSegments(state, streamfiles.Absent(config, state.Streams()))
	}
	streams, err := openStreams(config, state)
	if err != nil {
		return err
	}
	defer streams.Close()
	at, err := p.replay(g, state.Applied(), applyToQueues(state, streams))
	if err := errors.Join(err, streams.Sync()); err != nil {
		return err
	}
	if err := p.replaceLog(g, at, state.Checkpoint); err != nil {
		return err
	}
	// An interrupted catch-up may have left the file "catch-up" among the streams' files. That file describes the
	// catch-up's target, the leader's checkpoint, and would make the next start trust the segments of that
	// checkpoint. DropTarget deletes it.
	return streams.DropTarget()
}

// rewriteTopology brings the topology to the cut, gives it the new member list, and writes its new checkpoint.
func (p promotion) rewriteTopology() error {
	state, err := restore(p, entry.Topology, topology.New, topology.Restore)
	if err != nil {
		return err
	}
	at, err := p.replay(entry.Topology, state.Applied(), applyToTopology(state))
	if err != nil {
		return err
	}
	state.Survive(p.record.Promoted)
	return p.replaceLog(entry.Topology, at, state.Checkpoint)
}

// replay applies the entries up to the cut. It then applies a made-up empty entry, so that the state's applied
// index matches the new checkpoint, and returns that entry's position. The position has a new term. Its index
// follows the log's last entry, and also the entries that an interrupted catch-up has brought (LastRefilled).
func (p promotion) replay(g entry.GroupID, applied uint64, apply replicate.Apply) (entry.Position, error) {
	_, last, _ := p.log.Bounds(g)
	hard, _ := p.log.HardState(g)
	at := entry.Position{Term: max(last.Term, hard.Term) + 1, Index: max(last.Index, p.log.LastRefilled(g)) + 1}
	if err := replayRange(p.log, g, applied, p.record.Cut.Of(g).Index, apply); err != nil {
		return at, err
	}
	return at, apply(at.Term, at.Index, nil)
}

// replaceLog replaces a group's log by a checkpoint at the given position. The checkpoint has no message bodies, so
// the old entries up to the cut must stay. But when Log.Checkpoint replaces a log, it discards all entries above the
// stored commit index, and that index may be below the cut. So replaceLog first raises it to the cut.
func (p promotion) replaceLog(g entry.GroupID, at entry.Position, state func(io.Writer) error) error {
	hard, _ := p.log.HardState(g)
	hard = entry.HardState{Term: at.Term, Commit: max(hard.Commit, p.record.Cut.Of(g).Index)}
	written := make(chan error, 1)
	p.log.Append(log.Append{Group: g, HardState: &hard, Done: func(err error) { written <- err }})
	if err := <-written; err != nil {
		return err
	}
	// Founders are a group's first voters. In the new cluster, that is only this broker.
	head := raftgroup.Head{Members: replicate.Members{Voters: p.record.Promoted.Groups[g].Founders}}
	return p.log.Checkpoint(g, at, raftgroup.WithHead(head, state))
}
