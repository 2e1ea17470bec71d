package apitypes

import "slices"

// Alarm is the state of a broker's alarms. Its values are RabbitMQ's words for connection.blocked. Brokers of
// all releases announce these values to one another, so they must not change. Any value but NoAlarm blocks
// publishers, also one that only a later release knows.
type Alarm string

// The states of a broker's alarms.
const (
	NoAlarm            Alarm = ""
	LowOnMemory        Alarm = "low on memory"
	LowOnDisk          Alarm = "low on disk"
	LowOnMemoryAndDisk Alarm = "low on memory & disk"
)

// AlarmKind names a resource that a broker can be low on.
type AlarmKind string

// The kinds of alarms. RabbitMQ's health checks use the same names.
const (
	MemoryAlarm AlarmKind = "memory"
	DiskAlarm   AlarmKind = "disk"
)

// Kinds returns the resources that the broker is low on.
func (a Alarm) Kinds() []AlarmKind {
	switch a {
	case LowOnMemory:
		return []AlarmKind{MemoryAlarm}
	case LowOnDisk:
		return []AlarmKind{DiskAlarm}
	case LowOnMemoryAndDisk:
		return []AlarmKind{MemoryAlarm, DiskAlarm}
	}
	return nil
}

// Has reports whether the broker is low on the given resource.
func (a Alarm) Has(kind AlarmKind) bool { return slices.Contains(a.Kinds(), kind) }

// At describes the alarm of the named broker: "b1 is low on disk".
func (a Alarm) At(broker string) string { return broker + " is " + string(a) }
