package transport

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
)

func TestANewConnectionWaitsWhileManyEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := churn{ended: make(chan struct{})}
		expectWait := func(want time.Duration, when string) {
			began := time.Now()
			c.admit()
			if got := time.Since(began); got != want {
				t.Errorf("%s, a new connection waits for %v, want %v", when, got, want)
			}
		}
		c.ending.Store(maxEnding - 1)
		expectWait(0, "while few end")
		c.ending.Store(maxEnding)
		expectWait(churnPatience, "while none of many ends")
		time.AfterFunc(time.Millisecond, func() { c.remove(new(messaging.Connection)) })
		expectWait(time.Millisecond, "if one ends")
	})
}
