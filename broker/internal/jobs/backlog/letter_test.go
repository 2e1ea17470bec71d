package backlog

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// Messages may be moved in any order, and are moved again after a leader is lost.
func TestAMessageThatIsMovedAgainIsEnqueuedOnce(t *testing.T) {
	m, index := queue.NewMachine(), uint64(0)
	var fx queue.Effects
	apply := func(ops []byte) {
		index++
		if err := m.Apply(index, queue.AppendSubmission(queue.AppendBatch(nil, 1), 0, 0, ops), &fx); err != nil {
			t.Fatal(err)
		}
	}
	from, l := &topology.Queue{ID: 7, Vhost: "/"}, letter{to: &topology.Queue{ID: 8}, body: []byte("x")}
	apply(queue.AppendCreate(nil, l.to.ID, queue.Settings{Name: "q"}))
	for range 2 {
		for _, id := range rand.Perm(5 * sequences) {
			l.id = entry.MessageID(id + 1)
			apply(l.append(nil, from))
		}
	}
	l.id = 3<<54 + 1 // This id belongs to a message with another priority.
	apply(l.append(nil, from))
	if info, _ := m.Queue(l.to.ID); info.Messages != 5*sequences+1 {
		t.Errorf("the target queue has %d messages, want %d", info.Messages, 5*sequences+1)
	}
}

func TestTextIsFoundInTheDecodedMessage(t *testing.T) {
	p := amqp.Properties{MessageID: "Id-7", DeliveryMode: 2, Timestamp: time.Unix(0x30303030, 0), Headers: amqp.Table{
		"x-delay": int32(-999), "x-opt-delivery-time": int64(888), "order": int32(4711), "zeros": int32(0x3030), "at": time.Unix(0x30, 0),
		"nested": []any{amqp.Table{"why": []byte("ÄRGER")}, 3456789.5, float32(1.1), amqp.Decimal{Scale: 2, Value: 1995}},
	}}
	c := entry.Content{Exchange: []byte("Shop"), RoutingKey: []byte("eu.de"), Properties: p.Append(nil), Body: []byte("Grüße\xff")}
	check := func(browsed, delayed bool, texts ...string) {
		for _, text := range texts {
			a, b := newMatcher(Selection{Match: text}).matches(&c), newMatcher(Selection{Match: text, Delayed: true}).matches(&c)
			if a != browsed || b != delayed {
				t.Errorf("%q is found in a ready message: %v, in a delayed one: %v; want %v and %v", text, a, b, browsed, delayed)
			}
		}
	}
	check(true, true, "", "shop", "EU.DE", "id-7", "GRÜßE", "\xff", "4711", "ärger", "3456789.5", "1.1", "19.95")
	check(true, false, "delay", "order", "why", "999", "888")
	check(false, false, "0", "\x02", "\xfe", "GRüSSE", "shopeu")
}

func TestANewMessageWithAnOldIDIsMovedToo(t *testing.T) {
	from, to := &topology.Queue{ID: 7, Vhost: "/"}, &topology.Queue{ID: 8}
	ops := queue.AppendCreate(nil, to.ID, queue.Settings{Vhost: "/"})
	for _, body := range []string{"old", "new", "new"} {
		l := letter{id: 1, to: to, body: []byte(body)}
		ops = l.append(ops, from)
	}
	m := queue.NewMachine()
	if err := m.Apply(1, queue.AppendSubmission(queue.AppendBatch(nil, 1), 0, 0, ops), new(queue.Effects)); err != nil {
		t.Fatal(err)
	}
	if info, _ := m.Queue(to.ID); info.Messages != 2 {
		t.Errorf("BROKEN PROMISE: the target has %d messages, want the old and the new one", info.Messages)
	}
}
