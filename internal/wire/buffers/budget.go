package buffers

// LargestBuffer is the size of the largest buffer that a Reader takes to read ahead.
const LargestBuffer = 136 << 10

// Budget bounds how many Readers have more than the smallest buffer. Only the Reader's goroutine calls it.
type Budget interface {
	// MayReadAhead reports whether the Reader may have a larger buffer than its frame needs.
	MayReadAhead() bool
	// Await waits until a frame may have a large buffer, and then is like Count(true).
	Await()
	// Count says whether the Reader has a large buffer. It must not block.
	Count(isLarge bool)
	// SetIncomplete says whether the Reader waits for the rest of a frame that needs a large buffer.
	SetIncomplete(bool)
}

type noBudget struct{}

func (noBudget) MayReadAhead() bool { return true }
func (noBudget) Await()             {}
func (noBudget) Count(bool)         {}
func (noBudget) SetIncomplete(bool) {}

// SetBudget makes the Reader's buffer count until Release.
func (r *Reader) SetBudget(b Budget) {
	r.budget = b
	r.setBuffer(r.buffer, r.start, r.end)
}

func (r *Reader) setBuffer(b *buffer, start, end int) {
	r.buffer, r.start, r.end = b, start, end
	r.budget.Count(b != nil && b.tier > 0)
}

// Grow replaces a full buffer with a larger one, even beyond the budget.
func (r *Reader) Grow() {
	if r.buffer != nil && r.end-r.start == len(r.buffer.bytes) {
		r.move(r.buffer.larger())
	}
}
