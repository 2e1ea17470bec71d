package deadletter

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// AwaitBlocked returns once a backlog of dead letters is blocked because the group's window (the
// limit on submissions in flight) is full.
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

// Link is a function that acts as a gateway.Remote. The link is never full, and the function is
// called with each message that is sent.
type Link func(groupmsg.Message) bool

func (l Link) SendTo(_ string, _ byte, m groupmsg.Message) bool { return l(m) }
func (Link) HasRoom(string, int) bool                           { return true }

// FromLeader passes a message to a gateway, as if the gateway's current leader had sent the message.
func FromLeader(w *gateway.Client, b groupmsg.Body) {
	_, term := w.Known()
	w.Receive(w.Leader(), groupmsg.Message{Term: term, Body: b})
}
