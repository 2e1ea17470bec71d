package survivor

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/standby"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/replicate"
)

// promotion rewrites a standby's data. Each group gets a checkpoint in which this broker is the only voter. It has all
// messages of the group's log, except those that were removed up to the cut. The steps are:
//
//  1. Rebuild each group, and the topology (inheritance.go).
//  2. The logs end at different times, so make them agree on which queues exist, and where (homes.go).
//  3. Write the new checkpoints to files, and list them in the standby's record.
//  4. Replace each log by its checkpoint, and empty the record.
//
// Step 2 needs all groups as they were. So no log is replaced before the end of step 3, and a promotion that is
// interrupted later repeats only step 4.
type promotion struct {
	data   datadir.Directory
	log    *log.Log
	record standby.Record
	logger *slog.Logger
}

// Promote turns the data of a standby into those of a new cluster. An interrupted call must be repeated.
// REQUIRES: r.Promoted is set.
func Promote(data datadir.Directory, l *log.Log, r standby.Record, logger *slog.Logger) error {
	p := &promotion{data, l, r, logger}
	if len(r.Staged) == 0 {
		if err := p.stage(); err != nil {
			return err
		}
	}
	for g, at := range p.record.Staged {
		if err := p.replaceLog(entry.GroupID(g), at); err != nil {
			return fmt.Errorf("group %d: %w", g, err)
		}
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

// stage takes the steps 1 to 3.
func (p *promotion) stage() error {
	members := p.record.Promoted
	known, err := p.inheritTopology()
	if err != nil {
		return fmt.Errorf("the topology: %w", err)
	}
	var groups []*inheritedGroup
	for id := 1; id < len(members.Groups); id++ {
		g, err := p.inheritGroup(entry.GroupID(id), known.state)
		if err != nil {
			return fmt.Errorf("group %d: %w", id, err)
		}
		groups = append(groups, g)
	}
	known.state.Survive(members)
	if err := settleQueues(known, groups, p.logger); err != nil {
		return err
	}
	staged := []entry.Position{known.at}
	for _, g := range groups {
		if err := g.apply(nil); err != nil {
			return err
		}
		g.tail.Finish(mqttstate.ProducerPrefix)
		if err := g.apply(nil); err != nil { // The checkpoint must lie beyond the log's end.
			return err
		}
		if err := p.stageGroup(g.id, g.state.Checkpoint); err != nil {
			return fmt.Errorf("group %d: %w", g.id, err)
		}
		staged = append(staged, g.at)
	}
	p.noteInherited(staged)
	if err := applyToTopology(known.state)(known.at.Term, known.at.Index, nil); err != nil {
		return err
	}
	if err := p.stageGroup(entry.Topology, known.state.Checkpoint); err != nil {
		return fmt.Errorf("the topology: %w", err)
	}
	p.record.Staged = staged
	return p.record.Write(p.data)
}

// noteInherited records in the member list where each group's log ends, and where the new cluster's entries begin.
func (p *promotion) noteInherited(staged []entry.Position) {
	t := p.record.Promoted.Takeover
	for len(t.Groups) < len(staged) { // Release 0.6.0 has recorded the promotion.
		t.Groups = append(t.Groups, entry.TakenGroup{CompleteUpTo: t.Cut.At})
	}
	for g, at := range staged {
		_, t.Groups[g].End, _ = p.log.Bounds(entry.GroupID(g))
		t.Groups[g].Inherited = at.Index
	}
}

func (p *promotion) stageGroup(g entry.GroupID, state func(io.Writer) error) error {
	// Founders are a group's first voters. In the new cluster, that is only this broker.
	head := raftgroup.Head{Members: replicate.Members{Voters: p.record.Promoted.Groups[g].Founders}}
	return standby.Stage(p.data, g, raftgroup.WithHead(head, state))
}

// isSaved reports whether a catch-up may have taken a group beyond the cut. A file then has its state at the cut.
func (p *promotion) isSaved(g entry.GroupID) bool { return slices.Contains(p.record.Saved, g) }

// lastUsed returns a group's first unused term, and its last used index. That index also covers the entries that an
// interrupted catch-up has brought.
func (p *promotion) lastUsed(g entry.GroupID) entry.Position {
	_, last, _ := p.log.Bounds(g)
	hard, _ := p.log.HardState(g)
	return entry.Position{Term: max(last.Term, hard.Term) + 1, Index: max(last.Index, p.log.LastRefilled(g))}
}

// replaceLog replaces a group's log by its staged checkpoint. The checkpoint has no message bodies, so the old entries
// must stay. But when Log.Checkpoint replaces a log, it discards all entries above the stored commit index. So
// replaceLog first raises that index to the log's end.
func (p *promotion) replaceLog(g entry.GroupID, at entry.Position) error {
	_, last, _ := p.log.Bounds(g)
	hard := entry.HardState{Term: at.Term, Commit: last.Index}
	written := make(chan error, 1)
	p.log.Append(log.Append{Group: g, HardState: &hard, Done: func(err error) { written <- err }})
	if err := <-written; err != nil {
		return err
	}
	if err := p.log.Checkpoint(g, at, func(w io.Writer) error { return standby.CopyStaged(p.data, g, w) }); err != nil {
		return err
	}
	// An interrupted catch-up may have left the file "catch-up" among the streams' files. That file describes the
	// catch-up's target, the leader's checkpoint, and would make the next start trust the segments of that
	// checkpoint. DropTarget deletes it.
	return streamfiles.DropTarget(streamsConfig(p.data, g))
}
