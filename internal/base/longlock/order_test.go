package longlock

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestAHolderThatLocksAgainComesAfterAWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Mutex
		served := false
		m.Lock()
		go func() {
			m.Lock()
			defer m.Unlock()
			served = true
		}()
		synctest.Wait()
		m.Unlock()
		m.Lock()
		defer m.Unlock()
		if !served {
			t.Error("the holder got the mutex again, want the waiter first")
		}
	})
}

// So many waiters meet at one binding when MQTT clients reconnect at once. If each Unlock woke all of
// them, this test would need over a billion switches, instead of a moment.
func TestACrowdIsServedInOrder(t *testing.T) {
	const crowd = 50_000
	synctest.Test(t, func(t *testing.T) {
		var m Mutex
		var waiters sync.WaitGroup
		served, outOfOrder := 0, 0
		m.Lock()
		for place := range crowd {
			waiters.Go(func() {
				m.Lock()
				defer m.Unlock()
				if served != place {
					outOfOrder++
				}
				served++
				<-time.After(time.Millisecond)
			})
			synctest.Wait()
		}
		m.Unlock()
		waiters.Wait()
		if outOfOrder > 0 {
			t.Errorf("%d waiters got the mutex out of order, want none", outOfOrder)
		}
		if !m.TryLock() || m.TryLock() {
			t.Error("want the mutex free after the last waiter, and held after TryLock")
		}
	})
}
