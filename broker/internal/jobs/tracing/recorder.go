package tracing

import (
	"bytes"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/emit"
	"github.com/mirrormq/mirrormq/internal/model/traces"
)

// maxWaiting bounds the steps of one trace that wait for its stream, in bytes.
const maxWaiting = 4 << 20

// recorder appends the steps that this broker observes to the stream of one trace. It implements traces.Sink. Each
// recorder has its own publisher, so a busy trace can't make another drop steps. A recorder also writes marks:
// records that describe no message, but say that steps may be missing.
type recorder struct {
	broker    string
	to        emit.Destination
	publisher *emit.Publisher
	paused    atomic.Bool // a disk is short of space, so all steps are dropped: see space.go
	dropped   atomic.Bool // a step was dropped since the last call of reportGap
}

func newRecorder(broker string, d *definition, c emit.Config) *recorder {
	r := &recorder{broker: broker, to: emit.Destination{Vhost: d.Vhost, Queue: d.Stream}}
	count := c.OnDropped
	c.MaxBytes = maxWaiting
	c.OnDropped = func(n uint64) {
		count(n)
		r.dropped.Store(true)
	}
	r.publisher = emit.New(c)
	return r
}

// Take publishes a step to the stream. It drops the step if the trace is paused, or if too many steps wait.
func (r *recorder) Take(step traces.Step) {
	var scratch [512]byte
	// The size of scratch also serves as an estimate of a record without its body.
	if !r.paused.Load() && r.publisher.HasRoom(len(scratch)+len(step.Body)) {
		r.publisher.Publish(emit.Message{To: r.to, Body: bytes.Clone(appendRecord(scratch[:0], &step))})
	} else {
		r.Missed(1)
	}
}

// Missed counts n steps as dropped.
func (r *recorder) Missed(n uint64) { r.publisher.Skip(r.to, n) }

// LostLead writes a mark, because this broker has stopped leading a group whose last steps may be missing.
func (r *recorder) LostLead() { r.mark(leadLost) }

// reportGap writes a mark if steps were dropped. The publisher attaches the number of dropped steps to its next
// record, and without the mark there might be no next record.
func (r *recorder) reportGap() {
	if r.dropped.Swap(false) {
		r.mark(gapReport)
	}
}

func (r *recorder) mark(kind traces.Kind) {
	r.markWith(traces.Step{Kind: kind})
}

// markAbsent records a gap on behalf of an unreachable broker, which may never come back to report it. The mark
// borrows the kind leadLost, and differs from that kind's usual marks by its Detail. A record has no field for a
// second broker, so User carries the absent broker's name.
func (r *recorder) markAbsent(broker string) {
	r.markWith(traces.Step{Kind: leadLost, Detail: unreachable, User: broker})
}

func (r *recorder) markWith(step traces.Step) {
	step.Time, step.Broker = time.Now(), r.broker
	// The publisher drops ordinary records during a memory or disk alarm. Urgent makes it send the mark all the same.
	r.publisher.Publish(emit.Message{To: r.to, Body: appendRecord(nil, &step), Urgent: true})
}
