package snapshot

import (
	"slices"
	"sync"
	"time"
)

const (
	runTime  = 3 * time.Second
	restTime = 250 * time.Millisecond
	// announceInterval is shorter than a rest. So a sender that is out of step joins the others in its next rest.
	announceInterval = 200 * time.Millisecond
)

// schedule divides a catch-up into runs and rests. All brokers rest together, or each would take the harm
// that the others do for normal. Safe for concurrent use.
type schedule struct {
	mu struct {
		sync.Mutex
		runEnd    time.Time
		announced time.Time
		senders   []string // the other brokers that have announced this run
	}
}

// use is called when this broker has something to send. It begins a run if the last rest is over.
// It returns the time that is left of the run, which is 0 or less in a rest.
func (s *schedule) use(now time.Time) (left time.Duration, mustAnnounce bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Sub(s.mu.runEnd) >= restTime {
		s.mu.runEnd, s.mu.senders = now.Add(runTime), nil
	}
	left = s.mu.runEnd.Sub(now)
	if left <= 0 || now.Sub(s.mu.announced) < announceInterval {
		return left, false
	}
	s.mu.announced = now
	return left, true
}

// join notes another sender, and adopts its run unless one is under way.
func (s *schedule) join(now time.Time, sender string, left time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !now.Before(s.mu.runEnd) {
		s.mu.runEnd, s.mu.senders = now.Add(min(left, runTime)), nil
	}
	if !slices.Contains(s.mu.senders, sender) {
		s.mu.senders = append(s.mu.senders, sender)
	}
}

func (s *schedule) isRunning(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return now.Before(s.mu.runEnd)
}

func (s *schedule) senders() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.mu.senders)
}
