package client

import (
	"fmt"
	"sync"
)

// State is the state of one of a client's connections.
type State int

const (
	// Connecting means that the client has no connection and is opening one.
	Connecting State = iota
	// Connected means that the connection is open.
	Connected
	// Blocked means that the broker accepts no publishes, for lack of memory or disk. Everything else
	// still works.
	Blocked
	// Closed means that the client was closed. This state is final.
	Closed
)

func (s State) String() string {
	switch s {
	case Connecting:
		return "connecting"
	case Connected:
		return "connected"
	case Blocked:
		return "blocked"
	case Closed:
		return "closed"
	}
	return fmt.Sprintf("state %d", int(s))
}

// Role is the purpose of one of a client's connections.
type Role string

const (
	// Consuming is the connection of consumers and declarations.
	Consuming Role = "consuming"
	// Publishing is the connection of producers.
	Publishing Role = "publishing"
)

// Status describes the state of one of a client's connections.
type Status struct {
	Role  Role
	State State
	// Broker is the address of the current or the last broker.
	Broker string
	// Reason is why the connection was lost, could not be made, or is blocked.
	Reason error
	// Kind is KindAlarm in the state Blocked, and otherwise the kind of Reason. See [KindOf].
	Kind Kind
	// MemoryAlarm and DiskAlarm say what the broker is low on, in the state Blocked.
	MemoryAlarm, DiskAlarm bool
}

func newStatus(role Role, state State, broker string, reason error) Status {
	s := Status{Role: role, State: state, Broker: broker, Reason: reason, Kind: KindOf(reason)}
	if state == Blocked {
		s.Kind = KindAlarm
		s.MemoryAlarm, s.DiskAlarm = alarmsOf(reason)
	}
	return s
}

// watchBuffer is how many unread changes a watcher's channel holds.
const watchBuffer = 16

// watchers holds the channels that receive status changes.
type watchers struct {
	mu struct {
		sync.Mutex
		list   []chan Status
		latest map[Role]Status
		closed bool
	}
}

// watch returns a channel that receives every change from now on.
func (w *watchers) watch() <-chan Status {
	c := make(chan Status, watchBuffer)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.closed {
		close(c)
	} else {
		w.mu.list = append(w.mu.list, c)
	}
	return c
}

// notify sends a change to all watchers. If a watcher's channel is full, notify drops the oldest
// change in that channel, since the current state matters most.
func (w *watchers) notify(s Status) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.latest == nil {
		w.mu.latest = map[Role]Status{}
	}
	w.mu.latest[s.Role] = s
	for _, c := range w.mu.list {
		for {
			select {
			case c <- s:
			default:
				select {
				case <-c:
				default:
				}
				continue
			}
			break
		}
	}
}

// worst returns the latest status of the connection that is worse off.
func (w *watchers) worst() Status {
	w.mu.Lock()
	defer w.mu.Unlock()
	consuming := w.mu.latest[Consuming]
	publishing, exists := w.mu.latest[Publishing]
	if exists && consuming.State != Connecting && publishing.State != Connected {
		return publishing
	}
	return consuming
}

func (w *watchers) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.mu.list {
		close(c)
	}
	w.mu.list, w.mu.closed = nil, true
}
