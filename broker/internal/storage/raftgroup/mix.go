package raftgroup

// ordinaryPerDelayed is how many bytes of other ops may share a submission with each delayed publish,
// and an entry with each such submission.
const ordinaryPerDelayed = 4 << 10

// Mix keeps delayed publishes apart from large amounts of other ops, because a delayed message keeps
// its whole entry until it is consumed. A strict separation would give each message an entry of its
// own if both kinds alternate. The zero value is empty.
type Mix struct{ delayed, ordinaryBytes int }

// Add counts a publish or a submission of the given size, and reports whether the mix is still allowed.
func (m *Mix) Add(delayed bool, size int) bool {
	if delayed {
		m.delayed++
	} else {
		m.ordinaryBytes += size
	}
	return m.delayed == 0 || m.ordinaryBytes <= m.delayed*ordinaryPerDelayed
}

// HasDelayed reports whether the mix has a delayed publish.
func (m *Mix) HasDelayed() bool { return m.delayed > 0 }
