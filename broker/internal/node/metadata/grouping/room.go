package grouping

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/text/bytesize"
)

// A move writes a second copy of its queue at each broker of the new group, also at those that have the first. The first
// copy's space comes back only after the move. So all those brokers need that much room above their disk alarms.

const (
	// copyOverhead is about how many bytes the log and the checkpoints need for a copied message, beside its content.
	copyOverhead = 64
	// smallCopy is the size up to which no broker is asked for its room. The log itself takes space in such steps.
	smallCopy = 1 << 20
)

var errNoRoom = errors.New("the copy would raise a disk alarm")

// fitting returns those of the queues for whose copies the new group has room. It returns errNoRoom instead of none.
func (r *Relocator) fitting(ctx context.Context, queues []*topology.Queue, to entry.GroupID) (fit []*topology.Queue, err error) {
	if r.DiskRooms == nil || len(queues) == 0 {
		return queues, nil
	}
	var underway []*topology.Queue
	r.Topology.View(func(s *topology.State) {
		underway = slices.DeleteFunc(slices.Clone(s.Registry().Relocating()), func(q *topology.Queue) bool { return q.Move.To == 0 })
	})
	sizes, total, err := r.copySizes(ctx, slices.Concat(queues, underway))
	if err != nil || total <= smallCopy {
		return queues, err
	}
	rooms := r.DiskRooms(ctx)
	for _, q := range underway { // Count all of it, because only its copier knows how far it has got.
		r.takeRoom(rooms, q.Move.To, sizes[q.ID])
	}
	for _, q := range queues {
		if lack := r.checkFit(rooms, q, to, sizes[q.ID]); lack != nil {
			err = lack
			continue
		}
		r.takeRoom(rooms, to, sizes[q.ID])
		fit = append(fit, q)
	}
	if len(fit) == 0 {
		return nil, fmt.Errorf("%w: %w", ErrNotNow, err)
	}
	return fit, nil
}

// copySizes returns the bytes that the copy of each queue takes, and their sum.
func (r *Relocator) copySizes(ctx context.Context, queues []*topology.Queue) (sizes map[entry.QueueID]int64, total int64, err error) {
	byGroup := make(map[entry.GroupID][]entry.QueueID)
	for _, q := range queues {
		byGroup[q.Group] = append(byGroup[q.Group], q.ID)
	}
	sizes = make(map[entry.QueueID]int64)
	for group, ids := range base.InKeyOrder(byGroup) {
		counts, err := r.Gateways.Get(group).Requests.CountNow(ctx, ids)
		if err != nil {
			return nil, 0, fmt.Errorf("%w: group %d has not told the size of its queues: %w", ErrNotNow, group, err)
		}
		for i, id := range ids {
			sizes[id] = int64(counts[i].Bytes + counts[i].Messages()*copyOverhead)
			total += sizes[id]
		}
	}
	return sizes, total, nil
}

// checkFit passes a broker that has not told its room. The copier still stops at that broker's alarm.
func (r *Relocator) checkFit(rooms map[string]int64, q *topology.Queue, to entry.GroupID, size int64) error {
	for _, broker := range r.BrokersOf(to) {
		if room, isKnown := rooms[broker]; isKnown && size > max(room, 0) {
			return fmt.Errorf("%w: queue %q needs %s, and %s has only %s above its limit",
				errNoRoom, q.Name, bytesize.Format(size), broker, bytesize.Format(max(room, 0)))
		}
	}
	return nil
}

func (r *Relocator) takeRoom(rooms map[string]int64, to entry.GroupID, size int64) {
	for _, broker := range r.BrokersOf(to) {
		if _, isKnown := rooms[broker]; isKnown {
			rooms[broker] -= size
		}
	}
}
