package links

import (
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/model/topology"
)

func TestAStreamsPositionStaysAtTheOldestUnackedMessage(t *testing.T) {
	c := new(streamCursor)
	c.follow()
	for tag, offset := range []int64{10, 11, 15, 16} { // A filter leaves gaps.
		c.delivered(&amqp091.Delivery{DeliveryTag: uint64(tag + 1), Headers: amqp091.Table{streamOffset: offset}})
	}
	for _, step := range []struct {
		ack  ack
		want int64
	}{{ack{3, false}, 10}, {ack{2, true}, 16}, {ack{4, false}, 17}} {
		c.acked([]ack{step.ack})
		if got, _, _ := c.position(); got != step.want {
			t.Errorf("after the ack %+v the position is %d, want %d", step.ack, got, step.want)
		}
	}
}

func TestOnlyADeletedShovelLosesItsPosition(t *testing.T) {
	r := &engineRig{t: t, state: topology.New(), guard: make(chan struct{}, 1)}
	position := positionParameter(rigLink)
	position.Value = `{"offset":7}`
	r.apply(topology.AppendPutParameter(topology.AppendRaiseFormatLevel(nil, positionLevel), position))
	for _, c := range []struct{ definition, want string }{{"{}", position.Value}, {"", ""}} {
		r.apply(topology.AppendPutParameter(nil, topology.Parameter{Vhost: "/", Component: topology.ShovelComponent, Name: "s", Value: c.definition}))
		err := forgetPosition(t.Context(), &Attempt{ID: rigLink, Config: &Config{Metadata: r}})
		if got := storedPosition(r.state, rigLink); got != c.want || err != nil {
			t.Errorf("with the definition %q the position is %q (error: %v), want %q", c.definition, got, err, c.want)
		}
	}
}
