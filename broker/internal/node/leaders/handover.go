package leaders

import (
	"context"
	"time"
)

const (
	// handoverTimeout is how long a planned stop waits for other brokers to take over as leaders.
	handoverTimeout = 2 * time.Second
	handoverPoll    = 5 * time.Millisecond
)

// HandOver transfers leadership of all groups that this broker leads, before a planned stop. It waits
// up to handoverTimeout for the new leaders, except in groups that have no possible successor.
func (s *Elections) HandOver(ctx context.Context) {
	if s.Lanes.Alone() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
	defer cancel()
	for _, e := range s.byGroup.All() {
		e.loop.Call(func() {
			e.loop.Flush() // Propose the lingering submissions while this broker still leads.
			e.elector.HandOver(e.loop.Now())
		})
	}
	for _, e := range s.byGroup.All() {
		for ctx.Err() == nil {
			// Poll until the group is handed over, has no successor, or its loop has ended (Call returns false).
			handed := make(chan bool, 1)
			if !e.loop.Call(func() { handed <- e.elector.HandedOver() || !e.elector.HasSuccessors() }) || <-handed {
				break
			}
			timer := time.NewTimer(handoverPoll)
			<-timer.C
		}
	}
}
