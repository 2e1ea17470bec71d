package simulation

import (
	"testing"
	"time"
)

// The one broker that joined reaches only b1. The other founders are a majority, and learn of it from b1.
func TestFoundersWaitIfAJoinedBrokerReachesOneOfThem(t *testing.T) {
	for name, isReady := range map[string]bool{"it admits b1": true, "it has restarted without a majority": false} {
		t.Run(name, func(t *testing.T) {
			p := plan{founders: 3, joiners: 1, groups: 1, publishTimeout: 30 * time.Second, syncTime: 8 * time.Millisecond}
			playScene(t, 1, p, func(r *run) {
				founders, joined := r.hosts[:3], r.hosts[3]
				var restarted []*host
				if !isReady {
					restarted = append(restarted, joined)
				}
				r.playPhases(
					do((*host).switchOn, founders...), r.awaitHealth, do((*host).switchOn, joined), r.awaitHealth,
					do(func(h *host) { r.World.Cut(h.Host, joined.Host) }, founders[1:]...),
					do((*host).wipe, founders...), do((*host).kill, restarted...), r.keepWaiting(founders...),
					do(r.hide, joined), r.keepWaiting(founders...),
				)
			})
		})
	}
}
