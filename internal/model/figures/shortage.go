package figures

import "slices"

// Shortage says why a queue's messages can't go on to other queues: its dead letters, or its messages during a move
// to another group.
type Shortage uint64

// The shortages. Brokers send the values to one another, so never change them.
const (
	LacksNothing Shortage = iota
	LacksMemory
	LacksDisk
	// LacksTargetRoom means that a dead-letter queue is at its length limit, and the source keeps the messages.
	LacksTargetRoom
	// LacksTarget means that the source keeps dead messages that have no route to any queue.
	LacksTarget
)

var shortageNames = []string{"", "memory", "disk", "target_full", "no_target"}

// String returns the shortage's name in the API.
func (s Shortage) String() string {
	if s >= Shortage(len(shortageNames)) {
		return "room" // A later release knows more shortages.
	}
	return shortageNames[s]
}

// MarshalText returns the name.
func (s Shortage) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText undoes MarshalText.
func (s *Shortage) UnmarshalText(name []byte) error {
	*s = Shortage(len(shortageNames))
	if i := slices.Index(shortageNames, string(name)); i >= 0 {
		*s = Shortage(i)
	}
	return nil
}

// Spare holds the bytes that a broker can take before its alarms begin.
type Spare struct{ Disk, Memory int64 }
