package room

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// ReferenceBytes is about how much memory a queue needs for a message, without its content.
const ReferenceBytes = 40

// Source is the queue that keeps a message until the message may pass. The zero value stands for MQTT's sessions,
// which keep wills.
type Source struct {
	Group entry.GroupID
	Queue entry.QueueID
}

// Message describes a message that the broker is about to store in further queues.
type Message struct {
	From Source
	To   []*topology.Queue
	// OldSize and NewSize are the bytes of the content at the source and at the targets.
	OldSize, NewSize int
	// IsUrgent is set if clients wait for the message. It then needs no allowance, and waits only for a disk that is
	// nearly full. Such work asks Gate.Obstacle before it begins.
	IsUrgent bool
}

// Broker is the state of one broker's memory and disk.
type Broker struct {
	Name  string
	Alarm apitypes.Alarm
	// IsDiskNearlyFull is set if the broker has used up much of the space below its disk alarm.
	IsDiskNearlyFull bool
}

// bytes returns an upper bound on the room that a message takes, if one group has all its targets.
func (m *Message) bytes() int { return m.NewSize + len(m.To)*ReferenceBytes }

// lack returns the resource of which the message would take more than a broker has. isFinal is set if
// no allowance covers that.
func (m *Message) lack(low []Broker, brokersOf func(entry.GroupID) []string) (lacks figures.Shortage, isFinal bool) {
	for _, b := range low {
		holds := func(g entry.GroupID) bool { return slices.Contains(brokersOf(g), b.Name) }
		if b.Alarm.Has(apitypes.DiskAlarm) && m.takesDisk(holds) {
			if b.IsDiskNearlyFull {
				return figures.LacksDisk, true
			}
			lacks = figures.LacksDisk
		} else if b.Alarm.Has(apitypes.MemoryAlarm) && m.memoryGrowth(holds) > 0 {
			lacks = figures.LacksMemory
		}
	}
	return lacks, false
}

// takesDisk reports whether a broker must write the message. The source's space comes back only after a checkpoint
// and a compaction, so it doesn't count.
func (m *Message) takesDisk(holds func(entry.GroupID) bool) bool {
	return slices.ContainsFunc(m.To, func(q *topology.Queue) bool { return q.Group < entry.Volatile && holds(q.Group) })
}

// memoryGrowth returns by how many bytes a broker's memory grows once the source has removed the message.
func (m *Message) memoryGrowth(holds func(entry.GroupID) bool) (bytes int) {
	content := 0 // A broker's queues in memory share one copy.
	for _, q := range m.To {
		if q.IsStream() || !holds(q.Group) {
			continue
		}
		bytes += ReferenceBytes
		if q.Group >= entry.Volatile {
			content = m.NewSize
		}
	}
	if m.From != (Source{}) && holds(m.From.Group) {
		bytes -= ReferenceBytes
		if m.From.Group >= entry.Volatile {
			bytes -= m.OldSize
		}
	}
	return bytes + content
}
