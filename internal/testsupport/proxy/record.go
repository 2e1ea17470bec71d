package proxy

import (
	"bytes"
	"io"
	"net"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// Recording holds the bytes of one connection.
type Recording struct {
	Target         string
	Sent, Received []byte // to and from the target
}

// Record makes the proxy keep the bytes of later connections.
func (p *Proxy) Record() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.records = true
}

// Recordings returns what the proxy has kept so far.
func (p *Proxy) Recordings() (all []Recording) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range p.mu.recordings {
		all = append(all, *r) // Later bytes are only appended.
	}
	return all
}

// recorded returns both directions of a new connection, and keeps their bytes if Record was called.
func (p *Proxy) recorded(sent, received io.Reader) (io.Reader, io.Reader) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.mu.records {
		return sent, received
	}
	r := &Recording{Target: p.target}
	p.mu.recordings = append(p.mu.recordings, r)
	return io.TeeReader(sent, recorder{p, &r.Sent}), io.TeeReader(received, recorder{p, &r.Received})
}

type recorder struct {
	p    *Proxy
	kept *[]byte
}

func (r recorder) Write(b []byte) (int, error) {
	r.p.mu.Lock()
	defer r.p.mu.Unlock()
	*r.kept = append(*r.kept, b...)
	return len(b), nil
}

// Shows reports whether either direction has the text.
func (r Recording) Shows(text string) bool {
	return bytes.Contains(r.Sent, []byte(text)) || bytes.Contains(r.Received, []byte(text))
}

// Replay sends the caller's bytes to the target again, and returns the target's answer. It fails the test unless the
// target then closes the connection.
func (r Recording) Replay(t testing.TB) Recording {
	t.Helper()
	conn, err := net.Dial("tcp", r.Target)
	testsupport.Must(t, err)
	defer conn.Close()
	testsupport.Must(t, conn.SetDeadline(time.Now().Add(wait.Patience)))
	_, _ = conn.Write(r.Sent) // The target may close the connection early.
	answer, err := io.ReadAll(conn)
	if timeout, is := err.(net.Error); is && timeout.Timeout() {
		t.Fatalf("%s keeps a replayed connection open, want it closed", r.Target)
	}
	return Recording{Target: r.Target, Received: answer}
}
