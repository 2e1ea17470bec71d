package standby

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// syncPatience bounds the wait for the disk to sync the logs' last entries.
const syncPatience = 2 * time.Second

// describeGroups says how much of each group this standby's disk has now.
func (s *Site) describeGroups(ctx context.Context, cut *entry.Cut, groups int) []entry.TakenGroup {
	ends := make(map[entry.GroupID]entry.Position)
	for g := range entry.GroupID(groups) {
		_, ends[g], _ = s.Log.Bounds(g)
	}
	// While messages arrive, a log's end is seldom synced. Without the wait, a busy group would look as old as the cut.
	brief, cancel := context.WithTimeout(ctx, syncPatience)
	defer cancel()
	_ = base.Await(brief, s.cluster.NextProgress, func() bool { return s.storesAll(brief, ends) }) // Each group is checked below.

	taken := make([]entry.TakenGroup, groups)
	for g := range entry.GroupID(groups) {
		end := ends[g]
		if !s.storesEntry(ctx, g, end) { // A loss of power could still take it.
			end = cut.NeedOf(g)
		}
		taken[g] = entry.TakenGroup{End: end, CompleteUpTo: cut.At}
		if at := s.lastProposal(g, cut.Of(g).Index, end.Index); at.After(cut.At) {
			taken[g].CompleteUpTo = at
		}
	}
	return taken
}

// lagRounding exceeds the error of a group's lag, which is rounded to whole seconds.
const lagRounding = 600 * time.Millisecond

// lastProposal returns when the leader proposed the last batch in a range of a group's entries, which excludes its
// lower bound. The group has confirmed no later entry before that time. The result is zero if it finds no batch.
func (s *Site) lastProposal(g entry.GroupID, after, upto uint64) time.Time {
	// In all groups, a batch begins with one byte for its version, and eight for the leader's time.
	const timeEnd = 1 + 8
	for index := upto; index > max(after, s.Log.Floor(g).Index); index-- {
		e, err := s.Log.ReadEntry(g, index, nil)
		if err == nil && e.Kind == 0 && len(e.Payload) >= timeEnd {
			at := int64(binary.LittleEndian.Uint64(e.Payload[1:timeEnd]))
			if g != entry.Topology { // A queue group's time may be ahead of the date. Too early a result does no harm.
				at += int64(min(s.Clock.Group(g).Lag(), 0) - lagRounding)
			}
			return time.Unix(0, min(at, s.Clock.Date().UnixNano())).UTC()
		}
	}
	return time.Time{}
}
