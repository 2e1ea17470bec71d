package stompclients

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/testsupport/stomptest"
)

const (
	// heartbeat is the interval in both directions.
	heartbeat = 4 * time.Second
	// patience is how long a client waits for an answer while faults happen.
	patience = 15 * time.Second
	// readAhead lets a broker go on writing while the client writes a large frame.
	readAhead = 256
)

var versions = []string{"1.0", "1.1", "1.2"}

type frame = stomptest.Frame

// impatientSocket fails once the broker has been silent, or has read nothing, for two heartbeats.
type impatientSocket struct{ net.Conn }

func (s impatientSocket) Read(b []byte) (int, error) {
	_ = s.SetReadDeadline(time.Now().Add(2 * heartbeat))
	return s.Conn.Read(b)
}

func (s impatientSocket) Write(b []byte) (int, error) {
	_ = s.SetWriteDeadline(time.Now().Add(2 * heartbeat))
	return s.Conn.Write(b)
}

// link is one connection. One goroutine uses it, and must end it with close or hangUp.
type link struct {
	*stage.Actor
	socket *stage.Socket
	client *stomptest.Client
	frames chan frame // closed when the connection has ended
	pulse  *time.Ticker
	unsent strings.Builder
	ended  bool // no more frames will come
}

// dial returns nil if the broker can't be reached.
func dial(a *stage.Actor, b stage.Broker, web bool) *link {
	port := stage.STOMP
	if web {
		port = stage.WebSTOMP
	}
	socket, err := a.DialAt(b, port)
	if err != nil {
		return nil
	}
	l := &link{Actor: a, socket: socket, client: stomptest.Over(impatientSocket{socket})}
	if web && !l.upgrade() {
		socket.HangUp()
		return nil
	}
	l.frames = make(chan frame, readAhead)
	l.pulse = time.NewTicker(heartbeat)
	go l.read()
	return l
}

func (l *link) upgrade() bool {
	offered := stage.Pick(l.Actor, []string{"v10.stomp", "v11.stomp", "v12.stomp"})
	chosen, err := l.client.Upgrade("/ws", nil, offered)
	switch {
	case err != nil:
		l.Tell("gets no WebSocket: %v", err)
	case chosen != offered:
		l.Failf("got the subprotocol %q, want %s", chosen, offered)
	}
	return err == nil
}

func (l *link) read() {
	defer close(l.frames)
	for {
		f, err := l.client.Read()
		switch {
		case errors.Is(err, stomptest.ErrMalformed):
			l.Failf("%v", err)
			return
		case err != nil:
			l.Tell("reads the end of a connection: %v", err)
			return
		case f.Command != "HEARTBEAT":
			l.frames <- f
		}
	}
}

// loginHead returns the head of a CONNECT. Spaces separate the headers of a head, as in package stomptest.
func loginHead(version string) string {
	return fmt.Sprintf("CONNECT accept-version:%s host:/ login:guest passcode:guest heart-beat:%[2]d,%[2]d",
		version, heartbeat.Milliseconds())
}

// send adds a frame to the next write.
func (l *link) send(head string, body ...string) { l.unsent.WriteString(stomptest.Text(head, body...)) }

// flush writes the frames. A failure closes the socket, but next still returns the frames that have arrived.
func (l *link) flush() {
	if l.unsent.Len() > 0 && l.client.Write(l.unsent.String()) != nil {
		_ = l.socket.Close()
	}
	l.unsent.Reset()
}

// next flushes, and returns the next frame. It returns false at the deadline, and once the link has ended.
func (l *link) next(deadline time.Time) (frame, bool) {
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	for !l.ended {
		l.flush()
		select {
		case f, isOpen := <-l.frames:
			l.ended = !isOpen
			return f, isOpen
		case <-l.pulse.C:
			l.unsent.WriteByte('\n')
		case <-timer.C:
			return frame{}, false
		}
	}
	return frame{}, false
}

// hangUp ends the connection in any way, without DISCONNECT.
func (l *link) hangUp() {
	l.flush()
	if !l.ended {
		l.socket.HangUp()
	}
	l.close()
}

// close closes the socket, and waits for the reader. It may be called again.
func (l *link) close() {
	_ = l.socket.Close()
	l.pulse.Stop()
	l.ended = true
	for range l.frames {
	}
}

// The header message of some ERRORs.
const (
	notStored = "Not stored"
	cancelled = "Server cancelled subscription"
)

// isCausedByAFault reports whether the frame is an ERROR with which any request may fail after a fault. A
// broker that is partitioned or behind answers not_found for a queue that is newer than its knowledge.
func (l *link) isCausedByAFault(f frame) bool {
	messages := []string{notStored, "internal_error", "connection_forced", "not_found", "Login not checked"}
	return f.Command == "ERROR" && l.Faults() > 0 && slices.Contains(messages, f.Get("message"))
}

// ackHeader returns the header with which an ACK or a NACK names a message.
func ackHeader(version string, message frame) string {
	if version == "1.2" {
		return "id:" + message.Get("ack")
	}
	return "message-id:" + message.Get("message-id")
}
