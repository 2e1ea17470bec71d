package queuegroup

import (
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Three features cost a group extra memory, and so have limits. A "paused retry" is a requeued message that waits
// before its next delivery. In a queue that is ordered by key, a key is "held" by the consumer that has unacked
// messages with that key. These two share one limit, Config.MaxPending. The third is the annotations that an AMQP
// 1.0 client adds to a message when it requeues the message with the outcome "modified".

// memoryLimits owns the leader's limit for paused retries and held keys, and the warnings about memory limits.
type memoryLimits struct {
	replica    *replica.Replica
	maxPending func() int64 // may be nil

	pendingBytes  atomic.Int64 // the bytes that paused retries and held keys take now
	unannotatedAt int64        // when warnOfUnannotated last logged, on the group's clock
}

// lead gives a new leader's dispatcher its limit for paused retries and held keys.
func (m *memoryLimits) lead() {
	if m.maxPending != nil {
		m.replica.Dispatcher.LimitPending(m.maxPending())
	}
}

func (m *memoryLimits) follow() { m.pendingBytes.Store(0) }

// afterDispatch logs the queues that have reached Config.MaxPending, and updates pendingBytes.
func (m *memoryLimits) afterDispatch() {
	for _, q := range m.replica.Dispatcher.TakeLimited() {
		info, _ := m.replica.State.Queue(q)
		m.replica.Loop.Logger().Warn("a queue holds back messages, because paused retries and held keys have reached their memory limit",
			"vhost", info.Settings.Vhost, "queue", info.Settings.Name, "group", m.replica.Loop.Name())
	}
	m.pendingBytes.Store(m.replica.Dispatcher.PendingBytes())
}

// warnOfUnannotated logs the first of the queues that have dropped annotations, at most once a minute.
func (m *memoryLimits) warnOfUnannotated(queues []entry.QueueID) {
	if len(queues) == 0 || m.replica.Time()-m.unannotatedAt < int64(time.Minute) {
		return
	}
	m.unannotatedAt = m.replica.Time()
	info, _ := m.replica.State.Queue(queues[0])
	m.replica.Loop.Logger().Warn("annotations of the outcome modified are dropped, because a message, its queue or its group has too many",
		"vhost", info.Settings.Vhost, "queue", info.Settings.Name, "group", m.replica.Loop.Name())
}
