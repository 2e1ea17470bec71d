package streamprotocol

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

func TestAFullStreamRefusesANewNameAndForgetsNoOffset(t *testing.T) {
	const limit, advice = 10_000, "has 10000 stored offsets, which is the limit"
	b := start(t)
	bt.AwaitFormed(t, b.Broker)
	c := b.publisher()
	for i := range limit + 1 {
		c.Send(proto.StoreOffset, fmt.Sprint(i), "s", uint64(7))
		if i == limit-1 {
			c.Call(proto.OK, proto.QueryOffset, fmt.Sprint(i), "s")
		}
	}
	bt.Try(t, b.Broker, bt.Guest, "PUT", "queues/%2f/s/offsets?name=other", `{"offset":-1}`) // Unlike a store, it has an answer.
	other := b.login("guest")
	expectFields(t, other.Call(proto.OK, proto.QueryOffset, "0", "s"), uint64(7))

	var code proto.Code
	var reason string
	c.Expect(proto.Close, new(uint32), &code, &reason)
	if code != proto.PreconditionFailed || !strings.Contains(reason, advice) {
		t.Errorf("the connection ends with %v and %q, want %v and %q", code, reason, proto.PreconditionFailed, advice)
	}
	bt.ExpectAnswer(t, b.Broker, bt.Guest, "PUT", "queues/%2f/s/offsets?name=new", `{"offset":-1}`, http.StatusConflict, advice)
	readAs := func(name string) error {
		reader := bt.NewClient(t, b.Broker)
		bt.Must(t, reader.Qos(1, 0, false))
		_, err := reader.Consume("s", "", false, false, false, false, amqp091.Table{"x-stream-reader": name, "x-stream-marks": true})
		return err
	}
	if err := readAs("new"); err == nil || !strings.Contains(err.Error(), advice) {
		t.Errorf("a new named reader gets %v, want %q", err, advice)
	}

	other.Send(proto.StoreOffset, "0", "s", uint64(8))
	expectFields(t, other.Call(proto.OK, proto.QueryOffset, "0", "s"), uint64(8))
	bt.Request(t, b.Broker, bt.Guest, "DELETE", "queues/%2f/s/offsets?name=0", "", http.StatusNoContent)
	bt.Must(t, readAs("new"))
}
