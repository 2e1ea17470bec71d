package pumps

import (
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

func TestAStreamsPositionStaysAtTheOldestUnackedMessage(t *testing.T) {
	c := new(StreamCursor)
	c.Follow()
	for tag, offset := range []int64{10, 11, 15, 16} { // A filter leaves gaps.
		c.delivered(&amqp091.Delivery{DeliveryTag: uint64(tag + 1), Headers: amqp091.Table{StreamOffset: offset}})
	}
	for _, step := range []struct {
		ack  ack
		want int64
	}{{ack{3, false}, 10}, {ack{2, true}, 16}, {ack{4, false}, 17}} {
		c.acked([]ack{step.ack})
		if got, _, _ := c.Position(); got != step.want {
			t.Errorf("after the ack %+v the position is %d, want %d", step.ack, got, step.want)
		}
	}
}
