package gateway

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// If a consumer is cancelled before its delivery arrives, nobody takes the delivery's body.
func TestUntakenBodyDoesNotPinLaterMessages(t *testing.T) {
	var b keptBodies
	put := func(index uint64) entry.Ref {
		ref := entry.Ref{Index: index, Size: 1}
		b.put([]queue.Delivery{{Ref: ref}}, [][]byte{{'x'}})
		return ref
	}
	put(1)
	for index := uint64(2); index < 10_000; index++ {
		ref := put(index)
		if body, ok := b.take(ref); !ok || string(body) != "x" {
			t.Fatalf("take of body %d returned %q, %v; want x, true", index, body, ok)
		}
	}
	if len(b.bodies) != 1 || len(b.messages) > 50 || b.bytes != 1+inlineOverhead {
		t.Errorf("kept %d bodies, %d messages and %d bytes; want 1, at most 50 and %d", len(b.bodies), len(b.messages), b.bytes, 1+inlineOverhead)
	}
}
