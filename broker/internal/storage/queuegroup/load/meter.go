// Package load measures at a group's leader how much work the queues cause, and which of them get the same messages.
// Between two measurements it only counts the bytes of entries.
package load

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// Group is the result of a measurement.
type Group struct {
	ID entry.GroupID
	// Loop is the share of the time in which the group's loop has worked.
	Loop float64
	// Delay is how much longer than at best an entry takes to commit.
	Delay time.Duration
	// Families leaves out the idle queues that hold little.
	Families []Family
}

// Family is a set of queues that get the same messages. Most families have one queue.
type Family struct {
	Queues []entry.QueueID // ascending
	// Work is in units a second. A small message that passes through one queue takes two units.
	Work float64
	// Bytes is the size of the stored messages. StateBytes is the highest queue.StateBytes.
	Bytes, StateBytes int64
}

// Meter owns the measurements of one group.
type Meter struct {
	replica    *replica.Replica
	bytes      atomic.Uint64
	recordings []*recording // owned by the loop
}

// NewMeter returns a meter that records nothing yet.
func NewMeter(r *replica.Replica) *Meter { return &Meter{replica: r} }

// Applied runs at the leader after each entry.
func (m *Meter) Applied(payload []byte, fx *queue.Effects) {
	m.bytes.Add(uint64(len(payload)))
	for _, r := range m.recordings {
		r.add(payload, fx.Settled)
	}
}

// Bytes returns the size of all entries that this broker has applied as the leader. Safe from any goroutine.
func (m *Meter) Bytes() uint64 { return m.bytes.Load() }

// Measure watches the group for the given time, during which the leader decodes each entry twice. It then takes
// O(queues) time on the loop. Safe from any goroutine.
//
// Errors: raftgroup.ErrNotLeader unless this broker has led the group all the time; those of raftgroup.Ask.
func (m *Meter) Measure(ctx context.Context, window time.Duration) (Group, error) {
	loop, r := m.replica.Loop, newRecording()
	loop.CallReadOnly(func() {
		r.term, r.began, r.worked = loop.Term(), loop.Now(), loop.Worked()
		m.recordings = append(m.recordings, r)
	})
	_ = base.Sleep(ctx, window) // The next call ends the recording in any case.
	g, err := raftgroup.AskReadOnly(ctx, loop, func() *Group { return m.finish(r) })
	switch {
	case err != nil:
		return Group{}, err
	case g == nil:
		return Group{}, raftgroup.ErrNotLeader
	}
	return *g, nil
}

// finish returns nil if the recording is incomplete.
func (m *Meter) finish(r *recording) *Group {
	m.recordings = slices.DeleteFunc(m.recordings, func(other *recording) bool { return other == r })
	loop := m.replica.Loop
	seconds := loop.Now().Sub(r.began).Seconds()
	if r.term == 0 || r.term != loop.Term() || seconds <= 0 {
		return nil
	}
	r.addSizes(m.replica.State)
	return &Group{
		ID: m.replica.ID, Loop: (loop.Worked() - r.worked).Seconds() / seconds, Delay: raftgroup.Queueing(loop),
		Families: r.families(seconds),
	}
}
