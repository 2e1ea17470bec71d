package deadletter

import (
	"github.com/mirrormq/mirrormq/broker/internal/gateway"
	"github.com/mirrormq/mirrormq/internal/entry"
)

// AwaitBlocked returns once a backlog is blocked because the group's window is full.
func (w *Worker) AwaitBlocked(g entry.GroupID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.window(g).full.blocked) == 0 {
		w.changed.Wait()
	}
}

// AwaitInFlight waits until n submissions are on their way to a group.
func (w *Worker) AwaitInFlight(g entry.GroupID, n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.window(g).inFlight.Count < n {
		w.changed.Wait()
	}
}

// Link is a function that acts as a gateway.Remote. It always has room, and is called with each
// message.
type Link func(*gateway.Message) bool

func (l Link) SendTo(_ string, _ byte, m *gateway.Message) bool { return l(m) }
func (Link) Room(string, int) bool                              { return true }

// FromLeader passes a message to a gateway, as if it came from the gateway's current leader.
func FromLeader(w *gateway.Client, m *gateway.Message) {
	_, m.Term = w.Known()
	w.Receive(w.Leader(), m)
}
