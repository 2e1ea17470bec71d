package queue

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// measured is a machine with queue 1, and the contents of all its messages, which are equal.
type measured struct {
	*Machine
	content []byte
}

// newMeasured returns a queue without a limit. It has 3 ready and 2 delayed messages, each with a body of 10 bytes.
func newMeasured() measured {
	content := entry.Content{RoutingKey: []byte("a key that no limit counts"), Properties: []byte{0, 0}, Body: make([]byte, 10)}
	m := measured{NewMachine(), content.Append(nil)}
	ops := AppendCreate(nil, 1, Settings{})
	for _, delay := range []time.Duration{0, 0, 0, time.Second, time.Hour} {
		ops = append(AppendEnqueue(AppendDelay(ops, Delay{For: delay}), []entry.QueueID{1}, len(m.content)), m.content...)
	}
	m.applyOps(1, ops)
	return m
}

// expectCounted compares the bytes that the limit counts, also after a checkpoint.
func (m measured) expectCounted(t *testing.T, want int) {
	t.Helper()
	for _, of := range []*Machine{m.Machine, restored(t, m.Machine)} {
		q := of.queues.find(1)
		if got := q.bodyBytes + q.delayedTotals().bytes; got != uint64(want) || HasUnmeasured(of, 1) != (want == 0) {
			t.Fatalf("the limit counts %d bytes (some unmeasured: %t), want %d", got, HasUnmeasured(of, 1), want)
		}
	}
}

// measure does a leader's pass. The given ops come between each read and its op.
func (m measured) measure(meanwhile []byte) {
	pass := Unmeasured{Queue: 1}
	for list, more := pass.Next(m.Machine); more; list, more = pass.Next(m.Machine) {
		var sizes []BodySize
		for _, one := range list {
			sizes = append(sizes, Measure(one.ID, m.content))
		}
		m.applyOps(time.Minute, meanwhile)
		m.applyOps(time.Minute, AppendBodySizes(AppendBodySizes(nil, 1, sizes), 1, sizes))
	}
}

func TestANewByteLimitCountsNothingUntilTheBodiesAreMeasured(t *testing.T) {
	for _, meanwhile := range [][]byte{nil, AppendDue(nil, 1, 9)} {
		m := newMeasured()
		m.applyOps(1, AppendConfigure(nil, 1, Settings{LimitsBytes: true, MaxBytes: 50, Revised: true}))
		m.expectCounted(t, 0)
		m.measure(meanwhile)
		m.expectCounted(t, 50)
	}
}

func TestTheEstimatesOfAnOlderLevelStayUntilTheQueueIsRevised(t *testing.T) {
	m := newMeasured()
	m.applyOps(1, AppendConfigure(nil, 1, Settings{LimitsBytes: true, MaxBytes: 50}))
	m.expectCounted(t, 5*len(m.content))
	m.applyOps(1, AppendConfigure(nil, 1, Settings{LimitsBytes: true, MaxBytes: 50, Revised: true}))
	m.expectCounted(t, 0)
	m.measure(nil)
	m.expectCounted(t, 50)
}

func TestAToolLeavesRoomForUnmeasuredBodies(t *testing.T) {
	m := newMeasured()
	m.applyOps(1, AppendConfigure(nil, 1, Settings{LimitsBytes: true, MaxBytes: 55, Revised: true}))
	m.applyOps(1, append(AppendEnqueue(AppendLimitRule(nil, RefuseIfFull), []entry.QueueID{1}, len(m.content)), m.content...))
	if info, _ := m.Queue(1); info.Messages != 3 {
		t.Errorf("the queue has %d ready messages, want it to refuse the fourth", info.Messages)
	}
}
