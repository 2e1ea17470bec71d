package messaging

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func TestEachSettlementLetsOneParkedDeliveryPass(t *testing.T) {
	p := prefetch{outbox: newOutput()}
	p.setShared(1, new(unacked))
	p.outbox.Lock()
	for id := range entry.MessageID(3) {
		p.shared.offer(delivery{message: id}, p.outbox)
	}
	p.outbox.Unlock()
	for want := range entry.MessageID(3) {
		b, _ := p.outbox.Take(outgoing{}, func(bool) {})
		if len(b.Deliveries) != 1 || b.Deliveries[0].message != want {
			t.Fatalf("the writer gets %+v, want only message %d", b.Deliveries, want)
		}
		p.freed++
		p.free()
	}
}
