package cluster

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/elect"
	"github.com/mirrormq/mirrormq/internal/backbone"
)

// beatsToAllEvery says which heartbeats go to all brokers: every fourth. A broker without a replica needs them
// only to find the leader. The gap is shorter than the electors' LeaderTimeout, so a mirror that this
// broker's layout doesn't list yet starts no election.
const beatsToAllEvery = 4

// beatAudience chooses the recipients of a busy leader's heartbeats. Only Cluster.Tick uses it.
type beatAudience struct {
	led, spare []elect.Beat // the groups and terms of the last heartbeat, and a buffer for the next
	repeats    int          // heartbeats since led changed
	mirrors    []string
}

// choose returns the brokers that need a heartbeat, or reports that all do. The first heartbeats of a term
// go to all, so that clients don't wait for the new leader.
func (a *beatAudience) choose(layout *Layout, datagram []byte) (mirrors []string, all bool) {
	a.led, a.spare = a.spare[:0], a.led
	_ = elect.ParseBeats(datagram, func(b elect.Beat) { // This broker has just made the datagram.
		a.led = append(a.led, elect.Beat{Group: b.Group, Term: b.Term})
	})
	a.repeats++
	if !slices.Equal(a.led, a.spare) {
		a.repeats = 0
	}
	if a.repeats < beatsToAllEvery || a.repeats%beatsToAllEvery == 0 {
		return nil, true
	}
	a.mirrors = a.mirrors[:0]
	for _, b := range a.led {
		if _, rebalancing := layout.placement(b.Group); rebalancing {
			return nil, true
		}
		for _, name := range layout.BrokersOf(b.Group) {
			if name != layout.self && !slices.Contains(a.mirrors, name) {
				a.mirrors = append(a.mirrors, name)
			}
		}
	}
	return a.mirrors, len(a.mirrors) >= len(layout.Names())-1
}

// beat sends a heartbeat that lists the groups that this broker leads. If all those groups are
// quiescent, the backbone's periodic hello messages carry the heartbeat instead. If sending fails, the
// others react to the missing beats.
func (c *Cluster) beat() {
	if c.beater.Quiescent() {
		return
	}
	datagram, any := c.beater.Make(time.Now(), c.oldestWrite(), nil)
	if !any {
		return
	}
	mirrors, all := c.audience.choose(c.Layout, datagram)
	if all {
		_ = c.backbone().Broadcast(backbone.Beats, datagram)
		return
	}
	for _, name := range mirrors {
		_ = c.backbone().Send(backbone.Beats, name, datagram)
	}
}

// quietBeat returns the heartbeat that the backbone attaches to its hello messages, or nil.
func (c *Cluster) quietBeat() []byte {
	if !c.beater.Quiescent() {
		return nil
	}
	datagram, _ := c.beater.Make(time.Now(), c.oldestWrite(), nil)
	return datagram
}
