package outbox

import (
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/budget"
)

// sender is a connection that submits to one group.
type sender struct {
	*testOutbox
	*Windows
	to GroupWindow
}

func newSender(shared *budget.Budget) *sender {
	o := newOutbox()
	return &sender{testOutbox: o, Windows: &Windows{Monitor: &o.Monitor}, to: GroupWindow{Shared: shared}}
}

// submit waits for room in the window. The method "try" does not wait, and the method "complete"
// ends a submission.
func (s *sender) submit(size int) { s.ReserveFor(&s.to, size) }

func (s *sender) try(size int) bool {
	s.Lock()
	defer s.Unlock()
	return s.TryReserve(&s.to, size)
}

func (s *sender) complete(size int) {
	s.Lock()
	s.to.Release(size)
	s.Release(&s.Submissions, size)
	s.Unlock()
	s.to.Shared.WakeNext()
}

func TestSubmissionsOfAllConnectionsToAGroupAreBounded(t *testing.T) {
	var all SharedWindows
	shared := all.Of(1)
	some, other := newSender(shared), newSender(shared)
	some.submit(maxSharedBytes - 1)
	if !other.try(2) {
		t.Error("a connection with nothing in flight had to wait, want its submission admitted")
	}
	if other.try(1) {
		t.Error("a submission was admitted although the shared window is full")
	}
	if !newSender(all.Of(2)).try(2) || !(&sender{testOutbox: other.testOutbox, Windows: other.Windows, to: GroupWindow{Shared: all.Of(2)}}).try(2) {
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
		killed.Kill()
		expect("killed")
		closed.Lock()
		closed.closing = true
		closed.room.Broadcast()
		closed.Unlock()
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
	if newSender(shared).try(budget.Uncounted + 1) {
		t.Error("a large submission is admitted at twice the bound, want it to wait")
	}
	if !newSender(shared).try(budget.Uncounted) {
		t.Error("a connection's only small submission waits, want it admitted")
	}
}
