package messaging

import (
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/budget"
)

// sender is a connection that submits to one group.
type sender struct {
	*outbox
	to groupWindow
}

func newSender(shared *budget.Budget) *sender {
	return &sender{outbox: newOutbox(), to: groupWindow{shared: shared}}
}

// submit waits for room in the window. The method "try" does not wait, and the method "complete"
// ends a submission.
func (s *sender) submit(size int)   { s.reserveFor(&s.to, size) }
func (s *sender) try(size int) bool { return s.tryReserve(&s.to, size, new(tally)) }

func (s *sender) complete(size int) {
	s.mu.Lock()
	s.to.release(size)
	s.release(&s.mu.submissions, size)
	s.mu.Unlock()
	s.to.shared.WakeNext()
}

func TestSubmissionsOfAllConnectionsToAGroupAreBounded(t *testing.T) {
	var all sharedWindows
	shared := all.of(1)
	some, other := newSender(shared), newSender(shared)
	some.submit(maxSharedBytes - 1)
	if !other.try(2) {
		t.Error("a connection with nothing in flight had to wait, want its submission admitted")
	}
	if other.try(1) {
		t.Error("a submission was admitted although the shared window is full")
	}
	if !newSender(all.of(2)).try(2) || !(&sender{outbox: other.outbox, to: groupWindow{shared: all.of(2)}}).try(2) {
		t.Error("submissions to one group block submissions to another group")
	}
	some.complete(maxSharedBytes - 1)
	if !other.try(1) {
		t.Error("the submission is refused although there is room again")
	}
	for shared.Items() < maxSharedCount {
		newSender(shared).submit(1)
	}
	if other.try(1) {
		t.Error("more than maxSharedCount submissions are in flight")
	}
}

// A connection's own submissions may be stuck: for example, acks are stuck in a group that has no
// majority. The connection must still proceed when other connections make room.
func TestWaitersProceedWhenAnotherConnectionFreesTheWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := newSharedWindow()
		full, small := newSender(shared), newSender(shared)
		full.submit(maxSharedBytes - 4)
		small.submit(4)
		submitted := make(chan int, 3)
		waiting := make([]*sender, cap(submitted))
		for i := range waiting {
			waiting[i] = newSender(shared)
			waiting[i].submit(1) // This submission never completes.
			go func() { waiting[i].submit(1); submitted <- i }()
			synctest.Wait()
		}
		if len(submitted) > 0 {
			t.Error("a submission was admitted although the shared window is full")
		}
		small.complete(4) // That leaves room for one byte. Senders that proceed together could report in any order.
		synctest.Wait()
		if n := len(submitted); n != 1 {
			t.Fatalf("%d submissions proceeded, want one", n)
		}
		if got := <-submitted; got != 0 {
			t.Errorf("sender %d proceeded, want the first one", got)
		}
		full.complete(maxSharedBytes - 4)
		synctest.Wait()
		if n := len(submitted); n != 2 {
			t.Fatalf("%d further submissions proceeded, want both: there is room", n)
		}
		if shared.Waiting() > 0 {
			t.Errorf("%d waiters are left, want none", shared.Waiting())
		}
	})
}

// A submission that stops waiting must leave the list of waiters. Otherwise that submission would
// get the next wakeup, and the other waiters would never wake.
func TestSubmissionThatStopsWaitingIsUnlisted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := newSharedWindow()
		full := newSender(shared)
		full.submit(maxSharedBytes)
		submitted := make(chan string, 4)
		wait := func(name string) *sender {
			s := newSender(shared)
			s.submit(1)
			go func() { s.submit(1); submitted <- name }()
			synctest.Wait()
			return s
		}
		completed, killed, closed := wait("completed"), wait("killed"), wait("closed")
		wait("other")
		expect := func(want string) {
			synctest.Wait()
			select {
			case got := <-submitted:
				if got != want {
					t.Errorf("the sender named '%s' proceeded, want the sender named '%s'", got, want)
				}
			default:
				t.Errorf("the sender named '%s' is still waiting, want it to proceed", want)
			}
		}
		completed.complete(1)
		expect("completed")
		killed.kill()
		expect("killed")
		closed.mu.Lock()
		closed.mu.closing = true
		closed.room.Broadcast()
		closed.mu.Unlock()
		expect("closed")
		full.complete(maxSharedBytes)
		expect("other")
	})
}

func TestOnlySmallSubmissionsExceedTwiceTheSharedWindow(t *testing.T) {
	shared := newSharedWindow()
	newSender(shared).submit(maxSharedBytes)
	if !newSender(shared).try(maxSharedBytes) {
		t.Error("a connection's only submission waits at the bound, want it admitted")
	}
	if newSender(shared).try(uncounted + 1) {
		t.Error("a large submission is admitted at twice the bound, want it to wait")
	}
	if !newSender(shared).try(uncounted) {
		t.Error("a connection's only small submission waits, want it admitted")
	}
}
