package httpserver

import (
	"net"
	"net/http"
	"sync"
	"time"
)

// defaultMaxSockets is the default limit on HTTP connections. It suffices for monitoring, scripts
// and a few browsers.
const defaultMaxSockets = 256

// sockets tracks the open connections. At the limit, a new connection evicts an old one. A client
// that hoards connections therefore can't lock out other clients or health checks.
type sockets struct {
	most int
	mu   sync.Mutex
	open map[net.Conn]socketState
}

type socketState struct {
	state http.ConnState
	since time.Time
}

// changed implements http.Server.ConnState.
func (s *sockets) changed(c net.Conn, state http.ConnState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if state == http.StateClosed || state == http.StateHijacked {
		delete(s.open, c)
		return
	}
	if s.open == nil {
		s.open = make(map[net.Conn]socketState)
	}
	if state == http.StateNew && len(s.open) >= s.most {
		if victim := s.evictionVictim(); victim != nil {
			delete(s.open, victim)
			go victim.Close() // Closing TLS sends an alert first, which may take seconds.
		}
	}
	if _, known := s.open[c]; known || state == http.StateNew {
		s.open[c] = socketState{state, time.Now()}
	}
}

// evictionVictim picks the connection to evict, from the address that has the most connections. It
// prefers the connection that has waited longest for its next request. If no connection is idle, it
// picks the one whose state changed longest ago. O(connections).
func (s *sockets) evictionVictim() (victim net.Conn) {
	from := make(map[string]int)
	for c := range s.open {
		from[hostOf(c)]++
	}
	var found socketState
	most := 0
	for c, is := range s.open {
		n, idle, better := from[hostOf(c)], is.state == http.StateIdle, found.state == http.StateIdle
		if n > most || (n == most && ((idle && !better) || (idle == better && is.since.Before(found.since)))) {
			victim, found, most = c, is, n
		}
	}
	return victim
}

func hostOf(c net.Conn) string {
	host, _, _ := net.SplitHostPort(c.RemoteAddr().String())
	return host
}
