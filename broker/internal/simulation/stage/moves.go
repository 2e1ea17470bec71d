package stage

import (
	"net/http"
	"time"
)

// Move asks a random broker to move a queue to one of the first three groups. It reports whether the queue is there.
// The cluster may refuse the request. A move is no fault, so it excuses nothing.
func (a *Actor) Move(vhost, queue string) bool {
	request := Object{"vhost": vhost, "queue": queue, "group": 1 + a.IntN(3)}
	err := a.API(http.MethodPost, "cluster/move", request, nil)
	a.Tell("has asked for the move %v: %v", request, err)
	return err == nil
}

// KeepMoving moves a queue again and again, with pauses of up to the given time. It returns when the storm ends, or
// when the callback returns false.
func (a *Actor) KeepMoving(vhost, queue string, pause time.Duration, goesOn func() bool) {
	for a.Rest(0, pause); a.Working() && a.Phase() == Stormy && goesOn(); a.Rest(0, pause) {
		a.Move(vhost, queue)
	}
}
