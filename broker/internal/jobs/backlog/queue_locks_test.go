package backlog

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestOneJobAtATimeMovesOutOfAQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all queueLocks
		end, err := all.take(t.Context(), 1)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := all.take(t.Context(), 2); err != nil {
			t.Errorf("a job on another queue got the error %v, want it to get the lock", err)
		}
		if _, err := all.take(t.Context(), 1); !errors.Is(err, errUnconfirmed) {
			t.Errorf("a second job on the busy queue got the error %v, want %v", err, errUnconfirmed)
		}
		time.AfterFunc(time.Second, end)
		if _, err := all.take(t.Context(), 1); err != nil {
			t.Errorf("the waiting job got %v, want the lock", err)
		}
	})
}
