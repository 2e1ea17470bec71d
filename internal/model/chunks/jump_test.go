package chunks

import "testing"

func TestJumpsCountOnlyTheOffsetsOfMessages(t *testing.T) {
	// The stream has 10 messages, two jumps in a row, 5 messages, and a third jump.
	const second, later, third = 10 + JumpSize, 10 + 2*JumpSize, 15 + 2*JumpSize
	jumps := Jumps("").With(10, second).With(second, later).With(third, third+JumpSize)
	if jumps.Len() != 2 {
		t.Errorf("the list has %d jumps, want 2, because those in a row are one", jumps.Len())
	}
	for _, c := range []struct{ first, next, messages, skipped uint64 }{
		{0, 10, 10, 0}, {9, 500, 1, 9}, {10, later, 0, later}, {500, later + 2, 2, later},
		{0, third + JumpSize, 15, 0}, {third, third, 0, third + JumpSize}, {7, 3, 0, 7},
	} {
		if got := jumps.Messages(c.first, c.next); got != c.messages {
			t.Errorf("from %d up to %d, there are %d messages, want %d", c.first, c.next, got, c.messages)
		}
		if got := jumps.Skip(c.first); got != c.skipped {
			t.Errorf("the offset %d skips to %d, want %d", c.first, got, c.skipped)
		}
	}
	if !Jump(10, 3, 1).IsJump() || Lost(10, JumpSize, 1).IsJump() {
		t.Error("want only the chunk of a jump to count as one")
	}
}
