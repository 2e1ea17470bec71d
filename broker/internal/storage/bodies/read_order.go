package bodies

import "github.com/mirrormq/mirrormq/internal/model/entry"

// orderedRun is the number of consecutive messages from one entry after which a reader assumes that
// the messages come in log order again.
const orderedRun = 8

// readOrder tells whether a reader gets its messages in log order. If it does, reading a whole entry
// serves the next messages too. Delayed messages come from anywhere in the log.
type readOrder struct {
	group     entry.GroupID
	index     uint64 // the entry of the last message
	run       int    // how many consecutive messages came from that entry
	scattered bool
}

// isScattered records the entry of the next message. It returns true from a step backwards in the log
// until the next run of orderedRun messages.
func (o *readOrder) isScattered(g entry.GroupID, index uint64) bool {
	if g != o.group || index != o.index {
		o.scattered = o.scattered || (g == o.group && index < o.index)
		o.group, o.index, o.run = g, index, 0
	}
	o.run++
	o.scattered = o.scattered && o.run < orderedRun
	return o.scattered
}
