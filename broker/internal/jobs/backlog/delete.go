package backlog

import (
	"context"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Delete removes those of the given messages that are ready, and returns their number. They count as purged, and are
// not dead-lettered.
//
// The tag is Part.QueueTag of the listing that the ids come from. A queue that is declared again uses the same ids
// anew, so an id without its tag could delete a message that the operator has never seen.
func (s *Store) Delete(ctx context.Context, q *topology.Queue, tag string, ids []entry.MessageID) (uint64, error) {
	g := s.ledGroup(q)
	switch {
	case q.Exclusive:
		return 0, errExclusive
	case q.IsStream():
		return 0, apitypes.WithKind(amqp.KindIsStream, apitypes.Refused("queue '%s' is a stream, which can't lose single messages", q.Name))
	case g == nil:
		return 0, ErrNotHere
	case tag != s.currentTag(q):
		return 0, errOtherQueue
	}
	ctx, stop := context.WithTimeoutCause(ctx, confirmTime, errUndecided)
	defer stop()
	slices.Sort(ids)
	return g.Operator.Purge(ctx, q.ID, idRanges(slices.Compact(ids)))
}
