package messaging

import (
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestCreditIsWideOnlyIfThePrefetchBoundsUnwrittenDeliveries(t *testing.T) {
	for _, c := range []struct {
		prefetch uint32
		noAck    bool
		want     uint32
	}{
		{maxUnwritten, false, creditFactor * maxUnwritten},
		{maxUnwritten + 1, false, maxUnwritten},
		{0, false, maxUnwritten},
		{1, true, maxUnwritten},
	} {
		synctest.Test(t, func(t *testing.T) {
			u := newMovingQueue(t)
			defer u.ch.conn.supervisor.stop()
			u.ch.SetPrefetch(c.prefetch)
			testsupport.Must(t, u.ch.Consume(t.Context(), ConsumerSpec{Queue: "q", NoAck: c.noAck}, func(string) {}))
			u.ch.Await()
			if got := u.groups[1].consumer.MaxUnwritten; got != c.want {
				t.Errorf("prefetch %d, no-ack %v: the credit is %d, want %d", c.prefetch, c.noAck, got, c.want)
			}
		})
	}
}
