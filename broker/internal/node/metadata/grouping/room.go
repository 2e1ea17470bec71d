package grouping

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/text/bytesize"
)

// A move writes a second copy of its queue at each broker of the new group, also at those that have the first. The first
// copy's space comes back only after the move. So all those brokers need that much room below their alarms: on disk for
// the contents, and in memory for the messages' records and the queue's keys.

const (
	// copyOverhead is about how many bytes the log and the checkpoints need for a copied message, beside its content.
	copyOverhead = 64
	// recordBytes is about how much memory a copied message needs.
	recordBytes = 28
	// smallCopy is the size up to which no broker is asked for its room. The log itself takes space in such steps.
	// That much memory is never refused either, so a small queue can move during a memory alarm.
	smallCopy = 1 << 20
)

var (
	errNoDisk   = errors.New("the copy would raise a disk alarm")
	errNoMemory = errors.New("the copy would raise a memory alarm")
)

// fitting returns those of the queues for whose copies the new group has room. It returns ErrNotNow instead of none.
func (r *Relocator) fitting(ctx context.Context, queues []*topology.Queue, to entry.GroupID) (fit []*topology.Queue, err error) {
	if r.Spares == nil || len(queues) == 0 {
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
	rooms := r.Spares(ctx)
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

// copySizes returns the room that the copy of each queue takes, and the sum of their bytes on disk.
func (r *Relocator) copySizes(ctx context.Context, queues []*topology.Queue) (sizes map[entry.QueueID]figures.Spare, total int64, err error) {
	byGroup := make(map[entry.GroupID][]entry.QueueID)
	for _, q := range queues {
		byGroup[q.Group] = append(byGroup[q.Group], q.ID)
	}
	sizes = make(map[entry.QueueID]figures.Spare)
	for group, ids := range base.InKeyOrder(byGroup) {
		counts, err := r.Gateways.Get(group).Requests.CountNow(ctx, ids)
		if err != nil {
			return nil, 0, fmt.Errorf("%w: group %d has not told the size of its queues: %w", ErrNotNow, group, err)
		}
		for i, id := range ids {
			c := &counts[i]
			sizes[id] = figures.Spare{
				Disk:   int64(c.Bytes + c.Messages()*copyOverhead),
				Memory: int64(c.ExtraMemory + c.Messages()*recordBytes),
			}
			total += sizes[id].Disk
		}
	}
	return sizes, total, nil
}

// checkFit passes a broker that has not told its room. The copier still stops at that broker's alarm.
func (r *Relocator) checkFit(rooms map[string]figures.Spare, q *topology.Queue, to entry.GroupID, size figures.Spare) error {
	for _, broker := range r.BrokersOf(to) {
		room, isKnown := rooms[broker]
		disk, memory := max(room.Disk, 0), max(room.Memory, 0)
		switch {
		case !isKnown:
		case size.Disk > disk:
			return fmt.Errorf("%w: queue %q needs %s, and %s has only %s above its limit",
				errNoDisk, q.Name, bytesize.Format(size.Disk), broker, bytesize.Format(disk))
		case size.Memory > max(memory, smallCopy):
			return fmt.Errorf("%w: queue %q needs %s, and %s has only %s below its watermark",
				errNoMemory, q.Name, bytesize.Format(size.Memory), broker, bytesize.Format(memory))
		}
	}
	return nil
}

func (r *Relocator) takeRoom(rooms map[string]figures.Spare, to entry.GroupID, size figures.Spare) {
	for _, broker := range r.BrokersOf(to) {
		if room, isKnown := rooms[broker]; isKnown {
			rooms[broker] = figures.Spare{Disk: room.Disk - size.Disk, Memory: room.Memory - size.Memory}
		}
	}
}
