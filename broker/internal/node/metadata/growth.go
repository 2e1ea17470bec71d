package metadata

import (
	"context"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// alarmTimeout is how long a declare waits for a memory alarm to end. Most alarms end within a
// second.
const alarmTimeout = 3 * time.Second

// Limits owns the decision whether the topology may grow. It is safe for concurrent use.
type Limits struct {
	state *lockedState
	// maxSessionQueues bounds the bytes that the queues of MQTT's sessions take in the topology. maxTopology bounds
	// the bytes of the other objects, as topology.State.Size counts them. A topology.Growth has one number of bytes
	// for each of the two limits. If maxTopology is 0, neither limit applies.
	maxTopology, maxSessionQueues int64
	alarm                         memoryAlarm
}

// memoryAlarm blocks changes that would grow the topology.
type memoryAlarm struct {
	mu   sync.Mutex
	over chan struct{} // closed when the alarm ends; nil while there is no alarm
}

// SetMemoryAlarm records whether any broker of the cluster is low on memory.
func (l *Limits) SetMemoryAlarm(on bool) {
	a := &l.alarm
	a.mu.Lock()
	defer a.mu.Unlock()
	if on && a.over == nil {
		a.over = make(chan struct{})
	}
	if !on && a.over != nil {
		close(a.over)
		a.over = nil
	}
}

// checkRoom returns an error if the given growth would exceed one of the two size limits.
func (l *Limits) checkRoom(s *topology.State, more topology.Growth) *amqp.Error {
	if s.Size()+more.Topology > l.maxTopology {
		return amqp.PreconditionFailed("topology limit in cluster (%d bytes) is reached", l.maxTopology)
	}
	if more.SessionQueues == 0 {
		return nil
	}
	// Refusal turns the check's result into an error, or nil. It gets no vhost, because the limit is cluster-wide.
	return s.MQTT().CheckSessionQueuesLimit(more.SessionQueues, l.maxSessionQueues).Refusal("")
}

// awaitRoom returns nil once the topology may grow by the given number of bytes. Growth is limited because every broker
// keeps the whole topology in memory. If a size limit is exceeded, awaitRoom fails at once. During a memory alarm it
// waits, and fails after alarmTimeout. With a zero Growth, it checks only the topology's present size and the alarm.
func (l *Limits) awaitRoom(ctx context.Context, more topology.Growth) error {
	var refusal *amqp.Error
	if l.maxTopology > 0 {
		l.state.view(func(s *topology.State) { refusal = l.checkRoom(s, more) })
	}
	if refusal != nil {
		return refusal
	}
	l.alarm.mu.Lock()
	over := l.alarm.over
	l.alarm.mu.Unlock()
	if over == nil {
		return nil
	}
	timeout := time.NewTimer(alarmTimeout)
	defer timeout.Stop()
	select {
	case <-over:
		return nil
	case <-timeout.C:
		return amqp.PreconditionFailed("low on memory: nothing new can be declared").OfKind(amqp.KindAlarm)
	case <-ctx.Done():
		return ctx.Err()
	}
}
