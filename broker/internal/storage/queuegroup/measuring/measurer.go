// Package measuring reads the messages that a queue had before its byte limit, and tells the group the sizes of their
// bodies: see queue/body_sizes.go.
package measuring

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// Measurer owns a leader's reads, and has one step under way at a time. A message that can't be read counts as empty,
// until the next leader tries again.
type Measurer struct {
	replica *replica.Replica
	spawn   func(func()) bool

	passes []*queue.Unmeasured // the first one is under way
}

// New returns a measurer that reads the disk on goroutines from spawn.
func New(r *replica.Replica, spawn func(func()) bool) *Measurer {
	return &Measurer{replica: r, spawn: spawn}
}

// Lead takes up the work that earlier leaders have left.
func (ms *Measurer) Lead() {
	ms.add(ms.replica.State.QueuesWith(func(s *queue.Settings) bool { return s.LimitsBytes }))
}

// Follow ends all passes.
func (ms *Measurer) Follow() { ms.passes = nil }

// Applied runs at the leader after each entry.
func (ms *Measurer) Applied(fx *queue.Effects) {
	ms.add(fx.Configured)
	ms.add(fx.HandedOver)
}

func (ms *Measurer) add(queues []entry.QueueID) {
	for _, q := range queues {
		if !queue.HasUnmeasured(ms.replica.State, q) {
			continue
		}
		ms.passes = append(ms.passes, &queue.Unmeasured{Queue: q})
		if len(ms.passes) == 1 {
			ms.stepSoon()
		}
	}
}

// stepSoon lets the loop do other work before the next step of the first pass.
func (ms *Measurer) stepSoon() {
	pass := ms.passes[0]
	ms.replica.Loop.Call(ms.during(pass, func() { ms.step(pass) }))
}

// during returns a function that calls f, unless the pass has ended with this broker's term.
func (ms *Measurer) during(pass *queue.Unmeasured, f func()) func() {
	return func() {
		if len(ms.passes) > 0 && ms.passes[0] == pass {
			f()
		}
	}
}

func (ms *Measurer) step(pass *queue.Unmeasured) {
	messages, more := pass.Next(ms.replica.State)
	if !more {
		ms.passes = ms.passes[1:]
		if len(ms.passes) > 0 {
			ms.stepSoon()
		}
		return
	}
	measure := func() {
		sizes := ms.read(messages)
		ms.replica.Loop.Call(ms.during(pass, func() { ms.propose(pass, sizes) }))
	}
	if ms.replica.InMemory || !slices.ContainsFunc(messages, ms.isOnDisk) {
		measure()
	} else {
		ms.spawn(measure)
	}
}

func (ms *Measurer) isOnDisk(m queue.Message) bool {
	_, isRecent := ms.replica.Bodies.Recent(m.Ref.Index)
	return !isRecent
}

// read skips the messages that have left their queue meanwhile, or are damaged. Safe from any goroutine.
func (ms *Measurer) read(messages []queue.Message) (sizes []queue.BodySize) {
	var content, buffer []byte
	var err error
	for _, m := range messages {
		if payload, isRecent := ms.replica.Bodies.Recent(m.Ref.Index); isRecent {
			content, err = m.Ref.In(payload)
		} else {
			content, buffer, err = ms.replica.Bodies.ReadPart(m.Ref, buffer)
		}
		if err == nil {
			sizes = append(sizes, queue.Measure(m.ID, content))
		}
	}
	return sizes
}

func (ms *Measurer) propose(pass *queue.Unmeasured, sizes []queue.BodySize) {
	if len(sizes) == 0 {
		ms.stepSoon()
		return
	}
	ops := queue.AppendBodySizes(raftgroup.TakeOps(), pass.Queue, sizes)
	ms.replica.Loop.SubmitInternal(&raftgroup.Submission{Ops: ops, OnApplied: []func(){ms.during(pass, ms.stepSoon)}})
}
