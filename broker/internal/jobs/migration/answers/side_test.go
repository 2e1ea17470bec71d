package answers

import (
	"log/slog"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

func TestTheRelayHoldsABoundedNumberOfBytes(t *testing.T) {
	s, body := &side{warnings: &warnings{logger: slog.New(slog.DiscardHandler)}}, make([]byte, 16<<20)
	deliveries, taken := make(chan amqp091.Delivery, prefetch), make(chan *amqp091.Delivery, prefetch)
	for range prefetch {
		deliveries <- amqp091.Delivery{Body: body}
	}
	close(deliveries)
	atSocket := 0
	s.take(func(size int) { atSocket += size }, deliveries, taken)
	if len(taken) != 4 || atSocket>>20 != 64 || s.held.Load() != int64(atSocket) {
		t.Errorf("the relay holds %d messages and %d bytes, and its socket counts %d; want 4 messages and 64 MiB", len(taken), s.held.Load(), atSocket)
	}
}
