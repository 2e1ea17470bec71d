package queue

import "testing"

// A client that has consumed one of the restored messages uses the queue, however short the queue is now.
func TestTheUndoOfARestoreCountsSettledMessagesToo(t *testing.T) {
	s := sideWith(Settings{})
	s.fill("ab") // The restore has stored only the first.
	s.apply(1, AppendSettle(nil, 1, one(1)))
	if fx := s.apply(1, AppendDeleteOwn(nil, 1, 1)); len(fx.Deleted) > 0 {
		t.Fatal("BROKEN PROMISE: the undo has deleted a client's message")
	}
	if fx := s.apply(1, AppendDeleteOwn(nil, 1, 2)); len(fx.Deleted) != 1 {
		t.Error("the undo has kept a queue with only its own messages, want it deleted")
	}
}
