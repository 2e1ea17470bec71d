package queue

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// The tests follow the documentation of RabbitMQ 4.3, page "Quorum Queues", sections "Delayed Retry"
// and "Poison Message Handling". The multiplier follows LavinMQ's page "Automatic Retries".

func TestPausesGrowUpToTheMaximum(t *testing.T) {
	const s = time.Second
	for _, c := range []struct {
		retry              Retry
		failures, acquired uint32
		want               time.Duration
	}{
		{Retry{Min: s, Max: 30 * s}, 0, 9, s},
		{Retry{Min: s, Max: 30 * s}, 3, 9, 3 * s},
		{Retry{Min: s, Max: 30 * s}, 31, 31, 30 * s},
		{Retry{Min: 5 * s, Max: s}, 1, 1, s},
		{Retry{Min: maxTTL, Max: maxTTL}, 60000, 60000, maxTTL},
		{Retry{Min: s, Max: 30 * s, Multiplier: 1}, 5, 5, s},
		{Retry{Min: s, Max: 30 * s, Multiplier: 3}, 0, 3, 9 * s},
		{Retry{Min: s, Max: maxTTL, Multiplier: 1<<32 - 1}, 0, 60000, maxTTL},
	} {
		if got := c.retry.pause(c.failures, c.acquired); got != c.want {
			t.Errorf("%+v pauses for %v after %d failures in %d returns, want %v", c.retry, got, c.failures, c.acquired, c.want)
		}
	}
}

// retryModel is a queue with one channel, and a plain record of what should happen to its messages.
type retryModel struct {
	*testing.T
	*rand.Rand
	machine    *Machine
	dispatcher *Dispatcher
	now        int64
	settings   Settings
	messages   map[entry.MessageID]*retriedMessage
	last       entry.MessageID
}

type retriedMessage struct {
	failures, acquired uint32
	counted, held      bool  // whether Delivery.Acquired is set, and whether the channel holds the message
	end                int64 // the end of the pause, or 0
}

const retryQueue, retryChannel = 1, 1

func TestRetriesAgreeWithModel(t *testing.T) {
	for seed := range uint64(24) {
		m := &retryModel{T: t, Rand: rand.New(rand.NewPCG(seed, 0)), machine: NewMachine(), now: 1e18, messages: map[entry.MessageID]*retriedMessage{}}
		m.dispatcher = NewDispatcher(m.machine)
		m.settings = Settings{LimitsDeliveries: seed%2 == 0, DeliveryLimit: 2, LimitsLength: seed%3 == 0, MaxLength: 5, Overflow: RejectPublish}
		m.drawRetry()
		m.apply(AppendReserve(AppendCreate(nil, retryQueue, m.settings), retryQueue, 1000))
		for step := range 400 {
			m.step()
			m.check()
			if t.Failed() {
				t.Fatalf("seed %d, step %d, settings %+v", seed, step, m.settings)
			}
		}
	}
}

func (m *retryModel) drawRetry() {
	m.settings.Retry = Retry{m.IntN(4) > 0, m.IntN(4) > 0, time.Second, 5 * time.Second, uint32(m.IntN(3))}
	if !m.settings.Retry.Enabled() {
		m.settings.Retry = Retry{}
	}
}

func (m *retryModel) apply(ops []byte) {
	var fx Effects
	ops = append(m.dispatcher.AppendUnackedReports(nil), ops...)
	must(m.machine.Apply(m.machine.Applied()+1, AppendSubmission(AppendBatch(nil, m.now), 0, 0, ops), &fx))
	m.dispatcher.Applied(&fx)
}

// ids returns the ids of the messages that the channel holds, that pause, and that are ready.
func (m *retryModel) ids() (held, paused, ready []entry.MessageID) {
	for _, id := range slices.Sorted(maps.Keys(m.messages)) {
		switch message := m.messages[id]; {
		case message.held:
			held = append(held, id)
		case message.end > 0:
			paused = append(paused, id)
		default:
			ready = append(ready, id)
		}
	}
	return held, paused, ready
}

func (m *retryModel) step() {
	held, _, ready := m.ids()
	switch n := m.IntN(100); {
	case n < 15:
		m.publish(len(ready))
	case n < 45:
		m.get(ready)
	case n < 70 && len(held) > 0:
		m.giveBack(held[m.IntN(len(held))], Reason(m.IntN(int(SetAside)+1)))
	case n < 75 && len(held) > 0:
		m.dispatcher.Settle(retryChannel, retryQueue, one(held[0]))
		m.apply(AppendSettle(nil, retryQueue, one(held[0])))
		delete(m.messages, held[0])
	case n < 90:
		m.wait(time.Duration(m.IntN(4)) * 500 * time.Millisecond)
	case n < 96:
		m.changeLeader(held)
	case n < 98:
		m.drawRetry()
		m.apply(AppendConfigure(nil, retryQueue, m.settings))
	default:
		upto, except := m.dispatcher.PurgeArguments(retryQueue)
		m.apply(AppendPurge(nil, retryQueue, upto, except))
		maps.DeleteFunc(m.messages, func(_ entry.MessageID, message *retriedMessage) bool { return !message.held })
	}
	m.dispatcher.Removable(func(q entry.QueueID, _ Cause, ranges []entry.Range) { m.apply(AppendSettle(nil, q, ranges)) })
}

// publish enqueues a new message, or one that a backup holds in the middle of a pause.
func (m *retryModel) publish(ready int) {
	var ops []byte
	message := &retriedMessage{}
	if m.IntN(4) == 0 {
		message = &retriedMessage{failures: 1, acquired: 2, counted: true, end: m.now + int64(time.Second)}
		ops = AppendRestored(AppendRetryState(nil, RetryState{2, time.Second}), &Backlogged{Deliveries: 1})
	}
	m.apply(append(AppendEnqueue(ops, []entry.QueueID{retryQueue}, 1), 0))
	if ops != nil || !m.settings.LimitsLength || ready < int(m.settings.MaxLength) {
		m.last++
		m.messages[m.last] = message
	}
}

func (m *retryModel) get(ready []entry.MessageID) {
	d, _, ok := m.dispatcher.Get(retryQueue, retryChannel, false)
	if ok != (len(ready) > 0) || (ok && d.Message != ready[0]) {
		m.Errorf("BROKEN PROMISE: got message %d, want the first of %v", d.Message, ready)
	} else if ok {
		want := m.messages[d.Message]
		if d.Deliveries != want.failures || d.Redelivered != (want.acquired > 0) || (want.counted && uint32(d.Acquired) != want.acquired) || (!want.counted && d.Acquired > 0) {
			m.Errorf("got %+v, want the counts of %+v", d, *want)
		}
		want.held = true
	}
}

func (m *retryModel) giveBack(id entry.MessageID, why Reason) {
	m.dispatcher.Requeue(retryChannel, retryQueue, one(id))
	message, retry := m.messages[id], m.settings.Retry
	var chosen time.Duration
	if m.IntN(4) == 0 {
		chosen = time.Duration(1+m.IntN(3000)) * time.Millisecond
		m.apply(AppendReturnAfter(nil, retryQueue, why, chosen-time.Microsecond, one(id))) // It is rounded up.
		message.counted = true
	} else {
		m.apply(AppendReturn(nil, retryQueue, why, one(id)))
	}
	message.held, message.counted = false, message.counted || retry.Enabled() || why == TimedOut || why == Released || why == SetAside
	message.acquired++
	if map[Reason]bool{Failed: true, Nacked: !retry.Enabled(), Lost: !retry.Enabled()}[why] {
		message.failures++
	}
	if m.settings.LimitsDeliveries && message.failures > m.settings.DeliveryLimit {
		delete(m.messages, id)
	} else if chosen > 0 {
		message.end = m.now + int64(chosen)
	} else if why == SetAside {
		message.end = m.now + int64(min(10*time.Second<<min(message.acquired-1, 6), 10*time.Minute))
	} else if map[Reason]bool{Failed: retry.AfterFailure, Nacked: retry.AfterReturn, TimedOut: retry.AfterReturn}[why] {
		message.end = m.now + int64(retry.pause(message.failures, message.acquired))
	}
}

func (m *retryModel) wait(d time.Duration) {
	m.now += int64(d)
	m.dispatcher.AdvanceClock(m.now)
	m.apply(m.dispatcher.AppendDue(nil))
	for _, message := range m.messages {
		if message.end <= m.now {
			message.end = 0
		}
	}
}

// changeLeader continues with a new dispatcher, and with the state from a checkpoint.
func (m *retryModel) changeLeader(held []entry.MessageID) {
	var checkpoint bytes.Buffer
	must(m.machine.Checkpoint(&checkpoint))
	machine, err := Restore(&checkpoint)
	must(err)
	m.machine, m.dispatcher = machine, NewDispatcher(machine)
	for _, id := range held {
		m.dispatcher.RestoreUnacked(0, retryChannel, retryQueue, one(id))
	}
	backlog := machine.Snapshot().Backlog(m.now, nil)
	for _, id := range slices.Sorted(maps.Keys(m.messages)) {
		var saved Backlogged
		backlog.Next(&saved)
		if want := time.Duration(max(m.messages[id].end-m.now, 0)); saved.Retry.Pause != want || saved.Retry != machine.RetryState(retryQueue, id, m.now) {
			m.Errorf("a backup of message %d has %+v, want a pause of %v", id, saved.Retry, want)
		}
	}
}

func (m *retryModel) check() {
	held, paused, ready := m.ids()
	info, _ := m.machine.Queue(retryQueue)
	got := []uint64{m.dispatcher.Unacked(retryQueue), info.Delayed, m.dispatcher.Ready(retryQueue), info.Messages}
	if want := []uint64{uint64(len(held)), uint64(len(paused)), uint64(len(ready)), uint64(len(held) + len(ready))}; !slices.Equal(got, want) {
		m.Errorf("BROKEN PROMISE: the unacked, delayed, ready and undelayed messages number %v, want %v", got, want)
	}
	if oldest := m.machine.Oldest(retryQueue); (oldest != 0) != (len(held)+len(ready) > 0) {
		m.Errorf("the oldest of %d messages arrived at %d, want the %d paused ones to have no age", len(m.messages), oldest, len(paused))
	}
	var next int64
	for _, id := range paused {
		if end := m.messages[id].end; next == 0 || end < next {
			next = end
		}
	}
	if timer, _ := m.dispatcher.NextDue(); info.NextDue != next || timer != next {
		m.Errorf("the next pause ends at %d and the timer is set to %d, want %d", info.NextDue, timer, next)
	}
	if q := m.machine.queues.find(retryQueue); len(m.messages) == 0 && q.retries != nil {
		m.Errorf("an empty queue keeps %+v, want no state", q.retries)
	}
}

// pausedQueue returns a queue in which the first of n messages has failed and pauses for a second.
func pausedQueue(t *testing.T, s Settings, n int) *retryModel {
	s.Retry = Retry{AfterFailure: true, Min: time.Second, Max: time.Second}
	m := &retryModel{T: t, machine: NewMachine(), now: 1e18, settings: s}
	m.dispatcher = NewDispatcher(m.machine)
	ops := AppendReserve(AppendCreate(nil, retryQueue, s), retryQueue, 1000)
	for range n {
		ops = append(AppendEnqueue(ops, []entry.QueueID{retryQueue}, 1), 0)
	}
	m.apply(ops)
	m.dispatcher.Get(retryQueue, retryChannel, false)
	m.apply(AppendRequeue(nil, retryQueue, m.dispatcher.CloseChannel(retryChannel)[0].Ranges))
	return m
}

func (m *retryModel) expectCounts(ready, unacked uint64) {
	m.Helper()
	if r, u := m.dispatcher.Ready(retryQueue), m.dispatcher.Unacked(retryQueue); r != ready || u != unacked {
		m.Errorf("%d messages are ready and %d are unacked, want %d and %d", r, u, ready, unacked)
	}
}

func TestPausedMessageIsRemovedOnlyAfterItsPause(t *testing.T) {
	for want, s := range map[Cause]Settings{Expired: {Expires: true, MessageTTL: time.Millisecond}, MaxLength: {LimitsLength: true}} {
		m := pausedQueue(t, s, 1)
		var causes []Cause
		for half := range 2 {
			m.wait(500 * time.Millisecond)
			m.dispatcher.Removable(func(_ entry.QueueID, why Cause, _ []entry.Range) { causes = append(causes, why) })
			if len(causes) != half || (half == 1 && causes[0] != want) {
				t.Errorf("after %d halves of the pause the removals are %v, want %v at its end", half+1, causes, want)
			}
		}
	}
}

func TestStaleRequeueLeavesMessageWithItsNewOwner(t *testing.T) {
	m := pausedQueue(t, Settings{}, 2)
	m.dispatcher.Get(retryQueue, retryChannel, false)
	m.apply(AppendRequeue(nil, retryQueue, one(2)))
	m.expectCounts(0, 1)
	m.wait(time.Second)
	m.expectCounts(1, 1)
}

func TestDepartedQueueOffersPausedMessagesForRelocation(t *testing.T) {
	m := pausedQueue(t, Settings{}, 1)
	m.apply(AppendDepart(nil, retryQueue, 0))
	for range 2 {
		m.expectCounts(1, 0)
		if got, want := m.machine.RetryState(retryQueue, 1, m.now), (RetryState{1, time.Second}); got != want {
			t.Errorf("the message has the state %+v, want %+v", got, want)
		}
		m.dispatcher = NewDispatcher(m.machine)
	}
}

func TestOneEntryEndsALimitedNumberOfPauses(t *testing.T) {
	m := pausedQueue(t, Settings{}, maxDue+1)
	m.apply(AppendRequeue(nil, retryQueue, []entry.Range{{First: 1, Last: maxDue + 1}}))
	m.wait(time.Second)
	if ready := m.dispatcher.Ready(retryQueue); ready == 0 || ready > maxDue {
		t.Errorf("one entry made %d messages ready, want 1 to %d", ready, maxDue)
	}
}
