package elect

import (
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

const (
	// lateBeat is how long a quiescent (idle) group may go without a beat, the leader's heartbeat,
	// before the group is woken. If the silence lasts for LeaderTimeout, the elector declares the
	// leader lost, as in any other group.
	lateBeat = 180 * time.Millisecond
	// If the time between two calls of Watch.Silent exceeds pauseThreshold, this broker assumes that
	// its process was paused.
	pauseThreshold = 250 * time.Millisecond
)

// Watch receives the beats for the quiescent groups that this broker follows. The groups' loops
// sleep until the beats change or stop. A Watch is safe for concurrent use.
type Watch struct {
	mu struct {
		sync.Mutex
		groups map[entry.GroupID]*watched
		looked time.Time // when Silent was last called
	}
}

type watched struct {
	leader string
	beat   Beat
	heard  time.Time
}

// Add starts watching a group whose last beat marked it as quiescent.
func (w *Watch) Add(heard time.Time, leader string, beat Beat) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.groups == nil {
		w.mu.groups = make(map[entry.GroupID]*watched)
	}
	w.mu.groups[beat.Group] = &watched{leader: leader, beat: beat, heard: heard}
}

// Remove stops watching a group. It returns the time at which the group's leader was last heard, or
// the current time if this broker leads the group. The second result is false if this broker was
// paused.
func (w *Watch) Remove(now time.Time, group entry.GroupID) (heard time.Time, known bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	g := w.mu.groups[group]
	delete(w.mu.groups, group)
	switch {
	case now.Sub(w.mu.looked) > pauseThreshold:
		return time.Time{}, false
	case g == nil:
		return now, true
	}
	return g.heard, true
}

// Heard records a beat from a broker, and reports whether the group can stay quiescent.
func (w *Watch) Heard(now time.Time, from string, beat Beat) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	g := w.mu.groups[beat.Group]
	if g == nil || g.leader != from || g.beat != beat {
		return false
	}
	g.heard = now
	return true
}

// Silent returns the groups whose leaders have sent no beat for the duration lateBeat. Call it
// every one or two BeatIntervals.
func (w *Watch) Silent(now time.Time) (groups []entry.GroupID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	paused := now.Sub(w.mu.looked) > pauseThreshold
	w.mu.looked = now
	for id, g := range w.mu.groups {
		switch {
		case paused:
			g.heard = now // Beats sent during the pause may still be unread.
		case now.Sub(g.heard) >= lateBeat:
			groups = append(groups, id)
		}
	}
	slices.Sort(groups)
	return groups
}
