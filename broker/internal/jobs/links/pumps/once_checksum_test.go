package pumps

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

func sampleDelivery() *amqp091.Delivery {
	return &amqp091.Delivery{
		Exchange: "e", RoutingKey: "k", MessageId: "m", Priority: 1, Timestamp: time.Unix(7, 0), Body: []byte("body"),
		Headers: amqp091.Table{
			"a": int32(1), "b": int32(2), "c": "text", "d": time.Unix(9, 0), wrappedHeader: []byte("wrapped"),
			"e": []any{true, nil, 1.5, amqp091.Decimal{Scale: 1, Value: 2}, amqp091.Table{"f": int64(3), "g": int64(4)}},
		},
	}
}

// Brokers of different releases run one link in turn, so the number must never change.
func TestEachDeliveryOfAMessageHasTheSameChecksum(t *testing.T) {
	const want uint32 = 2107666538
	again := sampleDelivery()
	again.Redelivered = true
	again.DeliveryTag = 5
	again.Headers["x-delivery-count"] = int64(2)
	again.Headers["d"] = time.Unix(9, 0).In(time.FixedZone("east", 3600))
	var c checksummer
	if first, second := c.of(sampleDelivery()), c.of(again); first != want || second != want {
		t.Errorf("the checksums are %d and %d, want %d", first, second, want)
	}
}

func TestEachPartOfAMessageChangesItsChecksum(t *testing.T) {
	var c checksummer
	seen := map[uint32]string{c.of(sampleDelivery()): "nothing"}
	for part, change := range map[string]func(*amqp091.Delivery){
		"the body":          func(d *amqp091.Delivery) { d.Body = nil },
		"the route":         func(d *amqp091.Delivery) { d.Exchange, d.RoutingKey = "ek", "" },
		"the id":            func(d *amqp091.Delivery) { d.MessageId = "n" },
		"the priority":      func(d *amqp091.Delivery) { d.Priority = 2 },
		"the time":          func(d *amqp091.Delivery) { d.Timestamp = time.Unix(8, 0) },
		"a header":          func(d *amqp091.Delivery) { d.Headers["c"] = "other" },
		"swapped values":    func(d *amqp091.Delivery) { d.Headers["a"], d.Headers["b"] = int32(2), int32(1) },
		"a wrapped header":  func(d *amqp091.Delivery) { d.Headers[wrappedHeader] = []byte("other") },
		"a header's inside": func(d *amqp091.Delivery) { d.Headers["e"].([]any)[4].(amqp091.Table)["g"] = int64(5) },
	} {
		d := sampleDelivery()
		change(d)
		if other := seen[c.of(d)]; other != "" {
			t.Errorf("a change of %s gives the same checksum as a change of %s", part, other)
		}
		seen[c.of(d)] = part
	}
}
