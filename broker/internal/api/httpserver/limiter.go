package httpserver

import (
	"bytes"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	// maxConcurrentReads limits how many responses to read requests are built concurrently. Each response
	// costs memory and CPU in proportion to the number of queues. Further requests wait for up to
	// slotTimeout. Each client address may have at most maxRequests pending requests.
	maxConcurrentReads = 2
	// maxConcurrentWaiting limits concurrent requests that wait for queues, such as publishes and
	// gets. Each kind of request is counted separately.
	maxConcurrentWaiting = 4
	// maxConcurrentCommands limits concurrent commands of the rabbitmqadmin script. Each command also
	// waits for a slot of its own kind.
	maxConcurrentCommands = 16
	// maxConcurrentImports limits concurrent imports.
	maxConcurrentImports = 2
	maxRequests          = 32
	slotTimeout          = 15 * time.Second
	// maxUnread limits the bytes of responses that clients have not read yet. Above this limit, the
	// oldest responses are aborted. A single response may be larger than the limit.
	maxUnread = 64 << 20
	// minCompressed is the size in bytes of the smallest response that is compressed.
	minCompressed = 2 << 10
	// A client must read each piece of answerPiece bytes within pieceTime, and the whole response
	// within answerTime.
	answerPiece = 64 << 10
	pieceTime   = 10 * time.Second
	answerTime  = time.Minute
)

// limiters holds a separate concurrency limit for each kind of request. Publishes block during an
// alarm, and most requests block while no majority of brokers is up. Because the limits are
// separate, users can still drain a queue or monitor the broker at such times.
type limiters struct {
	reads                            *limiter // for requests that never block
	publishes, gets, imports, probes *limiter
	browses, moves                   *limiter // for requests that read the disk or wait for other brokers
	searches                         *limiter // for searches in traces, which may take long
	dryRuns                          *limiter // each copies the topology, so only one runs at a time
	commands                         *limiter // for the rabbitmqadmin script
}

func newLimiters() limiters {
	return limiters{
		reads: newLimiter(maxConcurrentReads), publishes: newLimiter(maxConcurrentWaiting), gets: newLimiter(maxConcurrentWaiting),
		imports: newLimiter(maxConcurrentImports), probes: newLimiter(maxConcurrentWaiting), browses: newLimiter(maxConcurrentWaiting), moves: newLimiter(maxConcurrentWaiting),
		commands: newLimiter(maxConcurrentCommands), searches: newLimiter(maxConcurrentWaiting), dryRuns: newLimiter(1),
	}
}

// limiter limits the resources used by the responses to one kind of request. A request needs one of
// the limiter's slots only while its response is built in memory. The response is sent afterwards, so
// a slow client holds that memory but no slot.
type limiter struct {
	slots    chan struct{}
	mu       sync.Mutex
	requests map[string]int // requests whose response is not built yet, by client address
	unread   []*answer      // oldest first
	bytes    int
}

func newLimiter(slots int) *limiter {
	return &limiter{slots: make(chan struct{}, slots), requests: make(map[string]int)}
}

// answer is an http.ResponseWriter that buffers the response.
type answer struct {
	header  http.Header
	status  int
	body    bytes.Buffer
	packing packing
	waited  time.Duration // time spent waiting for other brokers

	// These fields are used while the response is sent. out controls the client's connection.
	// limiter.mu guards size and aborted.
	out     *http.ResponseController
	size    int
	aborted bool
}

func (a *answer) Header() http.Header { return a.header }

func (a *answer) WriteHeader(status int) {
	if a.status == 0 {
		a.status = status
	}
}

func (a *answer) Write(b []byte) (int, error) {
	a.WriteHeader(http.StatusOK)
	return a.packing.write(&a.body, b)
}

// limitHTTP wraps a handler in the concurrency limit.
func (s *limiter) limitHTTP(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.serve(w, r, next) })
}

// limitAPI is like limitHTTP, for an API handler.
func (s *limiter) limitAPI(next handler) handler {
	return func(w http.ResponseWriter, r *http.Request, args []string) {
		s.serve(w, r, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { next(w, r, args) }))
	}
}

func (s *limiter) serve(w http.ResponseWriter, r *http.Request, next http.Handler) {
	if a := s.build(w, r, next); a != nil {
		s.send(w, a)
	} else {
		w.Header().Set("Retry-After", "10")
		writeError(w, http.StatusServiceUnavailable, "busy", "Too many requests at a time")
	}
}

// enter counts a request as pending. It returns false if the client's address already has too many
// pending requests.
func (s *limiter) enter(host string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.requests[host] == maxRequests {
		return false
	}
	s.requests[host]++
	return true
}

func (s *limiter) leave(host string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.requests[host]--; s.requests[host] == 0 {
		delete(s.requests, host)
	}
}

// build waits for a free slot and builds the response. It returns nil if it gets no slot.
func (s *limiter) build(w http.ResponseWriter, r *http.Request, next http.Handler) *answer {
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	if !s.enter(host) {
		return nil
	}
	defer s.leave(host)
	timeout := time.NewTimer(slotTimeout)
	defer timeout.Stop()
	select {
	case s.slots <- struct{}{}:
	case <-r.Context().Done():
		return nil
	case <-timeout.C:
		return nil
	}
	defer func() { <-s.slots }()
	a := &answer{header: w.Header(), out: http.NewResponseController(w)}
	a.packing.from = maxUnpacked
	begun := time.Now()
	next.ServeHTTP(a, r)
	// This header shows a polling client how much each request costs.
	a.header.Set("Server-Timing", "made;dur="+strconv.FormatFloat(float64((time.Since(begun)-a.waited).Microseconds())/1000, 'f', 1, 64))
	a.finish(strings.Contains(r.Header.Get("Accept-Encoding"), "gzip"))
	return a
}

// send writes the response. It gives up if the client stops reading.
func (s *limiter) send(w http.ResponseWriter, a *answer) {
	s.add(a)
	defer s.remove(a)
	content, length := a.content()
	if length > 0 { // The length lets the client detect a truncated response.
		w.Header().Set("Content-Length", strconv.Itoa(length))
	}
	a.WriteHeader(http.StatusOK)
	w.WriteHeader(a.status)
	latest := time.Now().Add(answerTime)
	for ; length > 0 && s.extend(a, latest); length -= answerPiece {
		if _, err := io.CopyN(w, content, int64(min(length, answerPiece))); err != nil {
			return // The client is gone, or has stopped reading.
		}
	}
}

// add tracks an unread response, and aborts the oldest ones to stay within maxUnread.
func (s *limiter) add(a *answer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a.size = a.body.Len()
	for len(s.unread) > 0 && s.bytes+a.size > maxUnread {
		oldest := s.unread[0]
		s.forget(0)
		oldest.aborted = true
		_ = oldest.out.SetWriteDeadline(time.Now()) // This makes the pending write fail.
	}
	s.unread = append(s.unread, a)
	s.bytes += a.size
}

func (s *limiter) forget(i int) {
	s.bytes -= s.unread[i].size
	s.unread = slices.Delete(s.unread, i, i+1)
}

// remove stops tracking a response. It does nothing if limiter.add has already aborted the response.
func (s *limiter) remove(a *answer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.Index(s.unread, a); i >= 0 {
		s.forget(i)
	}
}

// extend sets the write deadline for the next piece. It returns false if the response was aborted.
func (s *limiter) extend(a *answer, latest time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if a.aborted {
		return false
	}
	deadline := time.Now().Add(pieceTime)
	if deadline.After(latest) {
		deadline = latest
	}
	_ = a.out.SetWriteDeadline(deadline) // This fails only in tests, whose ResponseWriters have no deadlines.
	return true
}
