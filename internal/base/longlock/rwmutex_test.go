package longlock

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestAWriterWaitsForReadersAndKeepsNewOnesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m RWMutex
		began := time.Now()
		m.RLock()
		m.RLock()
		time.AfterFunc(time.Second, m.RUnlock)
		time.AfterFunc(2*time.Second, m.RUnlock)
		go func() {
			m.Lock()
			time.AfterFunc(time.Second, m.Unlock)
		}()
		synctest.Wait()
		m.RLock()
		if waited := time.Since(began); waited != 3*time.Second {
			t.Errorf("the late reader waited %v, want 3 s: 2 s for the readers, and 1 s for the writer", waited)
		}
	})
}
