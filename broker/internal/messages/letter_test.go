package messages

import (
	"math/rand/v2"
	"testing"

	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/topology"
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

func TestTextIsFoundAnywhereInAMessage(t *testing.T) {
	c := entry.Content{Exchange: []byte("Orders"), RoutingKey: []byte("eu.de"), Properties: []byte("\x01Id-7"), Body: []byte("Grüße\xff")}
	for text, found := range map[string]bool{"": true, "orders": true, "EU.DE": true, "id-7": true, "GRüSSE": false, "GRüßE": true, "Ü": false, "\xff": true, "orderseu": false} {
		if newMatcher(text).matches(&c) != found {
			t.Errorf("matching %q returned %v, want %v", text, !found, found)
		}
	}
}
