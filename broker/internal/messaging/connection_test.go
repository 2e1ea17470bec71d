package messaging

import (
	"sync/atomic"
	"testing"
)

func TestAnEndingConnectionCountsOnce(t *testing.T) {
	var ends atomic.Int64
	c := newClient(newTestService(nil, nil), nil)
	for i, step := range []struct {
		do   func()
		want int64
	}{{func() { c.CountEndIn(&ends) }, 0}, {c.NoticeHangup, 1}, {c.outbox.BeginEnd, 1}, {func() { c.CountEndIn(nil) }, 0}} {
		step.do()
		if got := ends.Load(); got != step.want {
			t.Errorf("after step %d, the counter is %d, want %d", i, got, step.want)
		}
	}
}

func TestOutboxSendsHeartbeatsOnlyWhenIdle(t *testing.T) {
	c := newClient(newTestService(nil, nil), nil)
	c.SendHeartbeat()
	c.SendHeartbeat()
	b, _ := take(c, outgoing{})
	if got := shown(t, b); got != "heartbeat" {
		t.Errorf("the batch is %q, want one heartbeat", got)
	}
}
