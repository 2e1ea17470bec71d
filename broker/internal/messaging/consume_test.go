package messaging

import (
	"reflect"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

func TestLargeArgumentsOfConsumersAreNotKept(t *testing.T) {
	long := strings.Repeat("x", 125_000)
	for _, test := range []struct{ given, kept amqp.Table }{
		{nil, nil},
		{amqp.Table{"x-priority": int32(3), "note": "short"}, amqp.Table{"x-priority": int32(3), "note": "short"}},
		{amqp.Table{"x-priority": int32(3), "note": long}, amqp.Table{"x-priority": int64(3)}},
		{amqp.Table{"x-priority": long}, nil},
	} {
		kept := keptArguments(test.given)
		if !reflect.DeepEqual(kept, test.kept) {
			t.Errorf("a consumer gave %d arguments: the broker kept %v, want %v", len(test.given), kept, test.kept)
		}
		if consumerPriority(kept) != consumerPriority(test.given) {
			t.Errorf("the kept arguments %v change the consumer's priority", kept)
		}
	}
}

func TestConsumersOfAConnectionAreBounded(t *testing.T) {
	ch := testChannel(newClient(newTestService(nil, nil), nil))
	ch.conn.consumers.byID = make(map[queue.ConsumerID]*consumer)
	for i := range maxConsumers {
		if err := ch.nameConsumer(&ConsumerSpec{}); err != nil {
			t.Fatalf("after %d consumers: %v", i, err)
		}
		ch.conn.consumers.byID[queue.ConsumerID(i)] = nil
	}
	err := ch.nameConsumer(&ConsumerSpec{})
	if e, ok := err.(*amqp.Error); !ok || e.Code != 530 || e.Text != "NOT_ALLOWED - reached maximum (65536) of consumers per connection" {
		t.Errorf("a consumer beyond the limit got %v, want error 530", err)
	}
}
