package backbone

import (
	"bufio"
	"errors"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// The test makes the embedded server close every client, as the server does when a client reads
// nothing for 10 s.
func TestLocalClientReconnects(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	c.startAll()
	b1, b2 := c.live["b1"], c.live["b2"]
	b1.b.RemovePeer("b3")
	b1.awaitNoDials(t, "b3") // The server has now reloaded its options.
	testsupport.Must(t, b1.b.SendLane(Replication, []string{"b2"}, []byte("before")))
	b2.awaitCount(t, "message", "b1", 1)
	clients, err := embeddedOf(b1.b).Connz(&server.ConnzOptions{})
	if err != nil || len(clients.Conns) != classes {
		t.Fatalf("the server has %d clients (%v), want one per class", len(clients.Conns), err)
	}
	for _, client := range clients.Conns {
		testsupport.Must(t, embeddedOf(b1.b).DisconnectClientByID(client.Cid))
	}
	b1.awaitCount(t, "broken", "b2", 1)
	// A lane may reopen more than once, as each side notices the disconnect. Resend lost messages.
	again := func(from, to *recorder) {
		to.await(t, "a message after the disconnect", func() bool {
			_ = from.b.SendLane(Replication, []string{to.b.config.Name}, []byte("after"))
			return string(to.last("message", from.b.config.Name).payload) == "after"
		})
	}
	again(b1, b2)
	again(b2, b1)
}

// TestLocalClientRead parses lines of the client protocol. The payloads are not valid frames, so
// the number of malformed frames shows how many payloads arrived.
func TestLocalClientRead(t *testing.T) {
	for _, row := range []struct {
		says   string
		frames uint64
		err    error
	}{
		{"", 0, io.EOF},
		{"+OK\r\nPONG\r\nINFO {}\r\n", 0, io.EOF},
		{"MSG a.b 1 5\r\nhello\r\n", 1, io.EOF},
		{"MSG a.b 1 reply 5\r\nhello\r\nMSG a.b 1 0\r\n\r\n", 2, io.EOF},
		{"MSG a.b 1 5\r\nhel", 0, io.ErrUnexpectedEOF},
		{"MSG a.b 1 5\r\nhello", 0, io.EOF},
		{"MSG a.b 1 -5\r\n", 0, errProtocol},
		{"MSG a.b 1 99999999\r\n", 0, errProtocol},
		{"MSG a.b 1 five\r\n", 0, errProtocol},
		{"HMSG a.b 2 16 16\r\nNATS/1.0 503\r\n\r\n\r\n", 0, io.EOF},
		{"HMSG a.b.1 2 16 16\r\nNATS/1.0 503\r\n\r\n\r\n", 0, io.EOF},
		{"HMSG a.b 2\r\n", 0, errProtocol},
		{"HMSG a.b 2 16 x\r\n", 0, errProtocol},
		{"what\r\n", 0, errProtocol},
		{strings.Repeat("x", readBytes+1), 0, bufio.ErrBufferFull},
	} {
		var malformed malformedFrames
		b := newBackbone(Config{Logger: malformed.logger(), Name: "b1", Peers: map[string]string{"b1": "", "b2": ""}}.withDefaults())
		l := &local{c: b.conns[Gateway]}
		err := l.read(bufio.NewReaderSize(strings.NewReader(row.says), readBytes))
		if !errors.Is(err, row.err) {
			t.Errorf("%.40q: read returned %v, want %v", row.says, err, row.err)
		}
		if n := malformed.Load(); n != row.frames {
			t.Errorf("%.40q: %d frames arrived, want %d", row.says, n, row.frames)
		}
	}
}

// wireRecorder remembers each write.
type wireRecorder struct {
	net.Conn
	writes []string
}

func (w *wireRecorder) Write(b []byte) (int, error) {
	w.writes = append(w.writes, string(b))
	return len(b), nil
}

// Small items are batched into one write, and a large frame is written without copying. The order
// is preserved.
func TestLocalClientBatchesWritesInOrder(t *testing.T) {
	b := newBackbone(Config{Name: "b1", Peers: map[string]string{"b1": "", "b2": ""}}.withDefaults())
	l := &local{c: b.conns[Gateway]}
	wire := &wireRecorder{}
	l.mu.pipe = wire
	large := strings.Repeat("y", batchBytes)
	frame := gather(nil, [][]byte{[]byte(large)}, len(large), maxPayload, publishRoom+1)[0]
	frame.setHeader([]byte("h"))
	for _, i := range []item{
		{subject: "a", bytes: []byte("one")},
		{subject: "b", reply: "r", bytes: []byte("two")},
		{bytes: pong},
		{subject: "c", bytes: frame.bytes, frame: frame},
		{subject: "d", bytes: frame.bytes, frame: frame}, // for another peer
		{subject: "e", bytes: []byte("three")},
	} {
		testsupport.Must(t, l.publish(i))
	}
	testsupport.Must(t, l.flush())
	want := []string{
		"PUB a 3\r\none\r\nPUB b r 3\r\ntwo\r\nPONG\r\n",
		"PUB c 16385\r\nh" + large + "\r\n", "PUB d 16385\r\nh" + large + "\r\n",
		"PUB e 5\r\nthree\r\n",
	}
	if got := wire.writes; len(got) != len(want) {
		t.Fatalf("got %d writes, want %d", len(got), len(want))
	}
	for k, w := range want {
		if wire.writes[k] != w {
			t.Errorf("write %d is %.60q, want %.60q", k, wire.writes[k], w)
		}
	}
}

// Subscriptions are active before the server sends its PONG. So a message may arrive before the PONG,
// and its payload may look like a protocol line.
func TestHandshakeSkipsMessagePayloads(t *testing.T) {
	ours, theirs := net.Pipe()
	defer ours.Close()
	defer theirs.Close()
	go func() {
		said := bufio.NewReader(theirs)
		_, _ = io.WriteString(theirs, "INFO {}\r\n")
		for range 4 { // CONNECT, SUB, SUB, PING
			_, _ = said.ReadSlice('\n')
		}
		_, _ = io.WriteString(theirs, "MSG a.b 1 12\r\n-ERR\r\nPONG\r\n\r\nHMSG a.b 2 16 22\r\nNATS/1.0 503\r\n\r\nPONG\r\n\r\nPONG\r\nlast\r\n")
	}()
	b := newBackbone(Config{Name: "b1", Peers: map[string]string{"b1": "", "b2": ""}}.withDefaults())
	l := &local{c: b.conns[Gateway]}
	r := bufio.NewReaderSize(ours, readBytes)
	testsupport.Must(t, l.handshake(ours, r, &server.User{Username: "u", Password: "p"}, handshakeTime))
	if line, err := readLine(r); err != nil || string(line) != "last" {
		t.Errorf("the line after the handshake is %q, %v; want \"last\"", line, err)
	}
}
