package httpserver

import (
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/api/metrics"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/inprocess"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// started starts a server on its own socket.
func started(t *testing.T, f *fakeSource) (s *Server, address string) {
	t.Helper()
	s = newServer(f)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testsupport.Must(t, err)
	s.Start(l)
	t.Cleanup(func() {
		ctx, cancel := context.WithCancel(context.Background())
		cancel() // Don't wait for the unread responses.
		_ = s.Close(ctx)
	})
	return s, l.Addr().String()
}

func fetch(t *testing.T, address, path string) (int, string) {
	t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: wait.Patience}
	response, err := client.Get("http://guest:guest@" + address + path)
	testsupport.Must(t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	testsupport.Must(t, err)
	return response.StatusCode, string(text)
}

func TestUnreadResponsesDoNotBlockOtherClients(t *testing.T) {
	f := newFake()
	for i := range 4000 { // Several MB, more than a socket's buffers hold.
		f.queueList = append(f.queueList, apitypes.Queue{Vhost: "/", Name: fmt.Sprint(strings.Repeat("n", 200), i)})
	}
	s, address := started(t, f)
	open := func(say string) {
		c, err := net.Dial("tcp", address)
		testsupport.Must(t, err)
		t.Cleanup(func() { c.Close() })
		_, err = io.WriteString(c, say)
		testsupport.Must(t, err)
	}
	began := time.Now()
	for range 20 {
		open("GET /api/queues HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic Z3Vlc3Q6Z3Vlc3Q=\r\n\r\n")
	}
	unread := func() (limiter, bytes int) {
		s.limiters.reads.mu.Lock()
		defer s.limiters.reads.mu.Unlock()
		return len(s.limiters.reads.unread), int(s.limiters.reads.bytes)
	}
	for n, _ := unread(); n == 0; n, _ = unread() { // This can be slow on a loaded machine.
		<-time.After(time.Millisecond)
	}
	for range defaultMaxSockets - 10 { // These connections send nothing. The server evicts some earlier ones to make room.
		open("")
	}
	if code, text := fetch(t, address, "/healthz"); code != 200 || text != "ok\n" {
		t.Errorf("/healthz: %d %s, want 200 ok", code, text)
	}
	if code, text := fetch(t, address, "/api/queues"); code != 200 || len(text) < 3<<20 {
		t.Errorf("/api/queues: %d, %d bytes, want 200 and at least 3 MiB", code, len(text))
	}
	s.sockets.mu.Lock()
	sockets := len(s.sockets.open)
	s.sockets.mu.Unlock()
	responses, bytes := unread()
	if sockets > defaultMaxSockets || bytes > maxUnread {
		t.Errorf("%d sockets are open, and %d bytes are unread; want at most %d and %d", sockets, bytes, defaultMaxSockets, maxUnread)
	}
	if responses == 0 && time.Since(began) < pieceTime { // After that time, the server gives up on such a response.
		t.Error("no response is unread any more, want the other clients to be served beside one")
	}
}

// stuckSource blocks calls of AsClient and Import until the test ends. Each blocked call takes a slot
// in a buffered channel. Once that channel is full, further calls fail immediately.
type stuckSource struct {
	*fakeSource
	stuck chan struct{}
	ended <-chan struct{}
}

func (s *stuckSource) wait() {
	select {
	case s.stuck <- struct{}{}:
		<-s.ended
	default:
	}
}

func (s *stuckSource) AsClient(ctx context.Context, login inprocess.Login, do func(*inprocess.Client) error) error {
	s.wait()
	return s.fakeSource.AsClient(ctx, login, do)
}

func (s *stuckSource) Import(ctx context.Context, d *definitions.File, by string) (apitypes.Imported, error) {
	s.wait()
	return s.fakeSource.Import(ctx, d, by)
}

// Publishes block during an alarm, and declarations block without a majority. Such blocked requests
// must not delay requests of other kinds.
func TestBlockedRequestsDoNotDelayOtherKinds(t *testing.T) {
	const message = `{"properties":{},"routing_key":"q","payload":"m","payload_encoding":"string"}`
	const drain = `{"count":1,"ackmode":"ack_requeue_false","encoding":"auto"}`
	stuck := []struct {
		method, path, body string
		limiters           int
	}{
		{"POST", "/api/exchanges/%2f/amq.default/publish", message, maxConcurrentWaiting},
		{"POST", "/api/definitions/%2f", `{"queues":[{"name":"q"}]}`, maxConcurrentImports},
		{"GET", "/api/aliveness-test/%2f", "", maxConcurrentWaiting},
	}
	ended := make(chan struct{})
	source := &stuckSource{newFake(), make(chan struct{}, 2*maxConcurrentWaiting+maxConcurrentImports), ended}
	s := New(Config{Source: source, ClusterAdmin: source, Authenticator: guestOnly{source}, Metrics: metrics.NewRegistry()})
	ask := func(method, path, body string) *httptest.ResponseRecorder {
		r := request(method, path)
		r.Body = io.NopCloser(strings.NewReader(body))
		return serve(s, r)
	}
	var waiting sync.WaitGroup
	defer waiting.Wait()
	defer close(ended)
	for _, w := range stuck {
		for range w.limiters {
			waiting.Go(func() { ask(w.method, w.path, w.body) })
		}
	}
	for len(source.stuck) < cap(source.stuck) {
		<-time.After(time.Millisecond)
	}
	testsupport.ExpectText(t, "the answer to /get", ask("POST", "/api/queues/%2f/q/get", drain).Body.String(), "no AMQP here")
	for _, path := range []string{"/api/overview", "/api/health/checks/alarms", "/metrics"} {
		if w := ask("GET", path, ""); w.Code != 200 {
			t.Errorf("%s: %d %s, want 200", path, w.Code, w.Body)
		}
	}
}

func TestNameFilterRejectsLargeExpressions(t *testing.T) {
	s := newServer(newFake())
	for text, code := range map[string]int{"^q": 200, strings.Repeat("a{1000}", 3000): 400, "(a{30}){30}b{200}": 400} {
		w := serve(s, request("GET", "/api/queues?page=1&use_regex=true&name="+strings.ReplaceAll(text, "{", "%7B")))
		if w.Code != code || w.Body.Len() > 2000 {
			t.Errorf("%.30s: %d %.200s, want %d and at most 2000 bytes", text, w.Code, w.Body, code)
		}
	}
}

func TestLongResponsesAreGzippedIfAccepted(t *testing.T) {
	f := newFake()
	for i := range 100 {
		f.queueList = append(f.queueList, apitypes.Queue{Vhost: "/", Name: fmt.Sprint("more", i)})
	}
	s := newServer(f)
	for path, compressed := range map[string]bool{"/api/queues": true, "/api/whoami": false} {
		plain, r := serve(s, request("GET", path)), request("GET", path)
		r.Header.Set("Accept-Encoding", "deflate, gzip")
		w := serve(s, r)
		body := io.Reader(w.Body)
		if got := w.Header().Get("Content-Encoding") == "gzip"; got != compressed {
			t.Errorf("%s: headers %v, want gzip: %v", path, w.Header(), compressed)
		}
		if compressed {
			unpacked, err := gzip.NewReader(body)
			testsupport.Must(t, err)
			body = unpacked
		}
		if text, err := io.ReadAll(body); err != nil || string(text) != plain.Body.String() {
			t.Errorf("%s: error %v, body %.100s, want the same body as without compression", path, err, text)
		}
	}
}
