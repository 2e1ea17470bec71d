package messaging

import (
	"sync"
	"time"
)

const (
	// watchInterval is how often a stalled connection is checked.
	watchInterval = time.Second
	// checksPerHeartbeat is the number of checks after which a heartbeat is sent, even if the client
	// disabled heartbeats.
	checksPerHeartbeat = 5
)

// stalls watches a connection during a stall, that is, while the connection waits for a group, for
// the end of an alarm, or for memory. The socket isn't read during a stall, so a disconnect would
// otherwise go unnoticed. The timer runs only during a stall. Safe from any goroutine.
type stalls struct {
	mu struct {
		sync.Mutex
		waits  int // number of waits in progress; for example, the reader or a Commit may be waiting
		checks int // checks since the stall began
		timer  *time.Timer
	}
}

// now reports whether the connection is stalled at this moment.
func (s *stalls) now() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.waits > 0
}

// begin starts calling c.checkHangup every watchInterval. The calls stop when stalls.end has been
// called as often as stalls.begin. s must belong to c.
func (s *stalls) begin(c *Connection) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.waits++; s.mu.waits > 1 {
		return
	}
	s.mu.checks = 0
	if s.mu.timer == nil {
		s.mu.timer = time.AfterFunc(watchInterval, func() { s.check(c) })
	} else {
		s.mu.timer.Reset(watchInterval)
	}
}

func (s *stalls) check(c *Connection) {
	s.mu.Lock()
	waits, n := s.mu.waits, s.mu.checks
	s.mu.checks++
	s.mu.Unlock()
	if waits == 0 {
		return
	}
	c.checkHangup(n)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.waits > 0 {
		s.mu.timer.Reset(watchInterval)
	}
}

func (s *stalls) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.waits--; s.mu.waits == 0 {
		s.mu.timer.Stop()
	}
}
