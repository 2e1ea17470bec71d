package messaging

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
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

// The ack of a Get frees no room in the shared limit, so that room would be gone for good.
func TestAnUnackedGetTakesNoRoomOfANewSharedLimit(t *testing.T) {
	u := newMovingQueue(t)
	u.groups[1].getReply = gateway.GetReply{Found: true}
	await, err := u.ch.askForMessage(u.state.QueueByID(1), false)
	testsupport.Must(t, err)
	testsupport.Must(t, await(t.Context()))
	batch, _ := take(u.ch.conn, outgoing{})
	testsupport.Must(t, newWriter(t.Context(), u.ch.conn).write(&batch))
	u.ch.SetSharedPrefetch(1)
	if held, taken := u.ch.unacked.len(), u.ch.prefetch.shared.sent; held != 1 || taken != 0 {
		t.Errorf("%d unacked messages take %d places of the limit, want 1 message and no place", held, taken)
	}
}
