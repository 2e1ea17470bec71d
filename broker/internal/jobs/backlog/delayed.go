package backlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

var errUndecided = errors.New("the queue's group has not answered in time: the request may still take effect")

// A queue numbers its delayed messages anew when it is declared again. An id from before could then cancel another
// message. So the API shows such an id as TAG-NUMBER, and the tag changes too.
//
// The repair of an interrupted deletion also numbers them anew, but keeps the queue's record. So the tag includes the
// topology's repair epoch, which rises with each repair.
func tagOf(q *topology.Queue, repairEpoch uint64) string {
	const filler = uint64(math.MaxUint64) // Brokers of release 0.7.0 must compute the same tag.
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE(fmt.Append(nil, q.ID, filler, repairEpoch)))
}

// currentTag returns the tag that the ids of q's delayed messages have now.
func (s *Store) currentTag(q *topology.Queue) (tag string) {
	s.Metadata.View(func(state *topology.State) { tag = tagOf(q, state.RepairFence().Epoch()) })
	return tag
}

// CutTag parses the id of a delayed message. It returns 0 for "".
func CutTag(text string) (tag string, id entry.MessageID, err error) {
	tag, number, _ := strings.Cut(text, "-")
	n, err := strconv.ParseUint(number, 10, 63)
	if text != "" && (err != nil || tag == "") {
		return "", 0, apitypes.Invalid("%q is not the id of a delayed message", text)
	}
	return tag, entry.MessageID(n), nil
}

// IDText formats an id for the API. The tag is "" unless the message is delayed.
func IDText(tag string, id entry.MessageID) string {
	return strings.TrimPrefix(fmt.Sprintf("%s-%d", tag, id), "-")
}

// checkTag refuses the tag of another queue. The argument byID is false if the tag only continues an earlier request.
func checkTag(current, tag string, byID bool) error {
	switch {
	case tag == "" || tag == current:
		return nil
	case byID:
		return apitypes.Refused("the ids are from another queue, or the queue has moved: list its delayed messages again")
	}
	return apitypes.Refused("the queue has changed its group or was declared again meanwhile: start again")
}

// EndDelays cancels or releases the next batch of the selected delayed messages.
func (s *Store) EndDelays(ctx context.Context, q *topology.Queue, cancel bool, r *apitypes.DelayedRequest) (apitypes.DelaysEnded, error) {
	g := s.ledGroup(q)
	switch {
	case q.Exclusive:
		return apitypes.DelaysEnded{}, errExclusive
	case g == nil:
		return apitypes.DelaysEnded{}, ErrNotHere
	}
	how, err := s.delayEnd(q, cancel)
	if err != nil {
		return apitypes.DelaysEnded{}, err
	}
	ctx, stop := context.WithTimeoutCause(ctx, confirmTime, errUndecided)
	defer stop()
	_, last, err := g.Operator.BrowseDelayed(ctx, q.ID, 0, 1)
	if err != nil {
		return apitypes.DelaysEnded{}, err
	}
	ids, done, err := s.selectDelayed(ctx, q, r, last)
	if err != nil {
		return done, err
	}
	result, err := g.Delays.End(ctx, q.ID, how, idRanges(ids))
	done.Messages = result.N
	switch {
	case err != nil, result.Code == queue.OK:
	case result.Code == queue.Full:
		done.Next, done.Full = nil, queueargs.DescribeLimits(queueargs.Settings(q))
	default:
		err = groupmsg.ErrMoved // If the queue was deleted instead, the next attempt says so.
	}
	return done, err
}

// delayEnd chooses a way to end delays that pushes no message out of the queue.
func (s *Store) delayEnd(q *topology.Queue, cancel bool) (queue.DelayEnd, error) {
	settings := queueargs.Settings(q)
	switch {
	case cancel:
		return queue.CancelAll, nil
	case q.IsDelayQueue(): // It passes each message on when it is due.
		return queue.ReleaseAll, nil
	case s.Metadata.FormatLevel() >= topology.LimitRuleLevel:
		return queue.ReleaseIfRoom, nil
	case settings.MayDiscardNew():
		return 0, apitypes.Refused("queue '%s' has %s, so a release could discard messages below format level %d: %s",
			q.Name, queueargs.DescribeLimits(settings), topology.LimitRuleLevel, topology.LevelAdvice)
	}
	return queue.ReleaseAll, nil
}

// selectDelayed returns the ids of the next batch. The argument "last" is the default of r.Until.
func (s *Store) selectDelayed(ctx context.Context, q *topology.Queue, r *apitypes.DelayedRequest, last entry.MessageID) (
	ids []entry.MessageID, done apitypes.DelaysEnded, err error,
) {
	current := s.currentTag(q)
	done.Until = cmp.Or(r.Until, IDText(current, last))
	for _, text := range append([]string{r.After, done.Until}, r.IDs...) {
		tag, id, err := CutTag(text)
		if err = cmp.Or(err, checkTag(current, tag, len(r.IDs) > 0)); err != nil {
			return nil, done, err
		}
		ids = append(ids, id)
	}
	after, until, ids := ids[0], ids[1], ids[2:]
	if len(ids) > 0 {
		return ids, done, nil
	}
	part, err := s.each(ctx, q, Selection{After: after, Match: r.Match, Delayed: true}, true, func(m *queue.Browsed, _ *entry.Content) bool {
		if m.ID <= until {
			ids = append(ids, m.ID)
		}
		return m.ID < until && len(ids) < maxBatch
	})
	if part.Next > 0 && part.Next < until {
		done.Next = apitypes.OrNull(IDText(part.Tag, part.Next))
	}
	return ids, done, err
}
