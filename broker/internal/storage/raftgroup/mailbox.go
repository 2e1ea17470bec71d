package raftgroup

import (
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/replicate"
)

// maxCalls is the maximum number of ordinary calls that a loop handles in one round (iteration).
// Urgent calls, raft's work and ticks therefore wait for at most that many calls.
const maxCalls = 256

// mailbox holds the calls that other goroutines pass to a loop. Urgent calls are handled first.
type mailbox struct {
	mu struct {
		sync.Mutex
		calls  []func()
		busy   bool // at least one function in mu.calls is not read-only
		urgent []func()
		err    error // set once the loop no longer accepts calls
	}

	// The loop's goroutine owns these fields. The slice current is the batch of calls in progress, and
	// the calls in current[:handled] have run. The spare slice is swapped into mu for reuse.
	current     []func()
	busy        bool
	handled     int
	spareUrgent []func()
}

// Call runs f on the loop's goroutine. Calls from one goroutine run in order. If the loop has
// ended, Call returns false and f never runs. Safe from any goroutine.
func (l *Loop) Call(f func()) bool { return l.call(f, true) }

// CallReadOnly is like Call, for a function that only reads. It does not end the loop's quiescent
// (idle) state. Safe from any goroutine.
func (l *Loop) CallReadOnly(f func()) bool { return l.call(f, false) }

// CallLater calls CallReadOnly(f) after d on the loop's clock. Safe from any goroutine.
func (l *Loop) CallLater(d time.Duration, f func()) {
	l.config.AfterFunc(d, func() { l.CallReadOnly(f) })
}

func (l *Loop) call(f func(), busy bool) bool {
	mu := &l.mailbox.mu
	mu.Lock()
	if mu.err != nil {
		mu.Unlock()
		return false
	}
	first := len(mu.calls) == 0
	mu.calls, mu.busy = append(mu.calls, f), mu.busy || busy
	mu.Unlock()
	if first {
		l.Wake()
	}
	return true
}

// CallUrgent is like Call, for work that other brokers depend on, such as raft messages. The function
// f runs after the current round, but before queued ordinary calls. Urgent calls run in the order
// they were made. If f creates work for the group, it must call Rouse. Safe from any goroutine.
func (l *Loop) CallUrgent(f func()) bool {
	mu := &l.mailbox.mu
	mu.Lock()
	if mu.err != nil {
		mu.Unlock()
		return false
	}
	mu.urgent = append(mu.urgent, f)
	mu.Unlock()
	l.Wake()
	return true
}

// Notify passes a log write's completion to the consensus. Safe from any goroutine.
func (l *Loop) Notify(c replicate.Completion) {
	l.CallUrgent(func() {
		l.consensus.Completed(c)
		l.busy()
	})
}

// Wake schedules a round. Safe from any goroutine.
func (l *Loop) Wake() {
	select {
	case l.wakeups <- struct{}{}:
	default:
	}
}

// EndCause is like Err, but safe from any goroutine.
func (l *Loop) EndCause() error {
	l.mailbox.mu.Lock()
	defer l.mailbox.mu.Unlock()
	return l.mailbox.mu.err
}

// handleMail handles queued calls, and reports whether there were any.
func (l *Loop) handleMail() bool {
	m := &l.mailbox
	m.mu.Lock()
	urgent := m.mu.urgent
	m.mu.urgent = m.spareUrgent
	if m.handled == len(m.current) {
		m.current, m.mu.calls = m.mu.calls, emptied(m.current)
		m.handled = 0
		m.busy, m.mu.busy = m.mu.busy, false
	}
	m.mu.Unlock()
	for _, f := range urgent {
		f()
	}
	n := min(maxCalls, len(m.current)-m.handled)
	calls := m.current[m.handled : m.handled+n]
	m.handled += n
	if n > 0 && m.busy {
		l.busy()
	}
	for _, f := range calls {
		f()
	}
	clear(calls)
	clear(urgent)
	m.spareUrgent = emptied(urgent)
	return n+len(urgent) > 0
}

// close rejects further calls, and returns the calls that have not run.
func (m *mailbox) close(err error) []func() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.err = err
	left := slices.Concat(m.mu.urgent, m.current[m.handled:], m.mu.calls)
	m.mu.urgent, m.current, m.handled, m.mu.calls = nil, nil, 0, nil
	return left
}

// emptied truncates a slice of calls for reuse. It returns nil if a burst has made the slice very large.
func emptied(calls []func()) []func() {
	if cap(calls) > 1<<14 {
		return nil
	}
	return calls[:0]
}
