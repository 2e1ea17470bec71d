package messaging

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/slots"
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
	service *Service
	life    *lifecycle
	outbox  *output
	alarm   *clientAlarm
	holding *holding
	look    atomic.Pointer[func()] // a protocol's own check for a close during an alarm: see mustLook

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

// wait calls f and marks the connection as stalled until f returns. f blocks on something inside
// this broker. Meanwhile, the calling goroutine gives up its slot (its turn to use a CPU).
func (s *stalls) wait(slot *slots.Slot, f func()) {
	s.begin()
	slot.ReleaseDuring(f)
	// The wait was not the client's fault, so it doesn't count as the client's silence.
	s.holding.touch()
	s.end()
}

// begin starts calling checkHangup every watchInterval. The calls stop when stalls.end has been
// called as often as stalls.begin.
func (s *stalls) begin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.waits++
	if s.mu.waits > 1 {
		return
	}
	s.mu.checks = 0
	if s.mu.timer == nil {
		s.mu.timer = time.AfterFunc(watchInterval, s.check)
	} else {
		s.mu.timer.Reset(watchInterval)
	}
}

func (s *stalls) check() {
	s.mu.Lock()
	waits, n := s.mu.waits, s.mu.checks
	s.mu.checks++
	s.mu.Unlock()
	if waits == 0 {
		return
	}
	s.checkHangup(n)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.waits > 0 {
		s.mu.timer.Reset(watchInterval)
	}
}

// checkHangup checks whether the client has hung up. The argument n counts the calls during one stall, starting at
// 0. If the client is still there, checkHangup does the stall's other periodic work. That includes closing other
// connections that hold scarce memory and send almost nothing.
func (s *stalls) checkHangup(n int) {
	hungUp := s.life.noticeHangup()
	if hungUp {
		return
	}
	if s.mustLook() {
		s.outbox.CallReader() // This wakes the reader, which then calls s.look.
	}
	if n%checksPerHeartbeat == 0 {
		// If the client closed its socket with unsent data, this write provokes a TCP reset.
		s.outbox.SendIfIdle(s.life.peer.AppendHeartbeat)
	}
	s.service.closeQuietHolders()
}

// mustLook reports whether the reader must call the function s.look. A WebSocket sets it with
// Connection.WhileBlocked, to notice its client's close during an alarm. That function may also answer the client's
// pings. Its answers must not pile up, so it is not called while the client has much unread output.
func (s *stalls) mustLook() bool {
	if s.look.Load() == nil || !s.life.isRunning() {
		return false
	}
	return s.alarm.blockState() == Blocked && s.outbox.Unread() < MaxWrite
}

func (s *stalls) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.waits--
	if s.mu.waits == 0 {
		s.mu.timer.Stop()
	}
}
