package backbone

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

const (
	// reconnectWait is the time between attempts to reconnect to the embedded server.
	reconnectWait = 50 * time.Millisecond
	// handshakeTime bounds the handshake.
	handshakeTime = 10 * time.Second
	// firstHandshakeTime bounds the first handshake of a reconnect, and each further one gets twice the time. A server
	// that restarts or reloads can leave a handshake hanging, and the peers count this broker as down meanwhile.
	firstHandshakeTime = 500 * time.Millisecond
	// readBytes is the size of one read. The server never writes more than this at once.
	readBytes = 64 << 10
	// batchBytes bounds the total size of the small items that are copied together for one write. A
	// write costs two goroutine switches, which take as long as copying 8 KiB.
	batchBytes = 16 << 10
)

// The ids of our subscriptions.
const (
	messagesID     = "1"
	noRespondersID = "2"
	requestsID     = "3"
)

var pong = []byte("PONG\r\n")

var (
	errNotConnected = errors.New("backbone: no connection to the embedded server")
	errProtocol     = errors.New("backbone: unexpected message from the embedded server")
)

// local is a minimal NATS client: one traffic class's connection to the embedded server. It replaces
// nats.go, which passes outgoing messages through one extra goroutine and incoming messages through
// two, with a copy each time. With this client, the writer's goroutine writes to the server's pipe,
// and the reader's goroutine calls the handler. A frame is copied only twice: into the server and
// out of it.
//
// The client speaks the NATS protocol (docs.nats.io, "Client Protocol"): INFO, CONNECT, SUB,
// PUB, MSG and HMSG, PING and PONG.
type local struct {
	c *conn

	// l.pending buffers the items for the next write, and l.line is a buffer for a PUB line. Only the
	// writer's goroutine uses them.
	pending, line []byte
	// requests is the prefix of the protocol line of a join request. It is nil if this connection
	// receives no join requests.
	requests []byte

	stop chan struct{}
	done chan struct{}
	mu   struct {
		sync.Mutex
		pipe   net.Conn // nil while there is no connection
		closed bool
	}
}

// newLocal connects, subscribes, and starts reading.
func newLocal(c *conn) (*local, error) {
	l := &local{c: c, stop: make(chan struct{}), done: make(chan struct{})}
	if c.takesRequests() {
		l.requests = []byte(askSubject(c.b.config.Cluster) + " ")
	}
	r, err := l.dial(handshakeTime)
	if err != nil {
		return nil, err
	}
	go l.run(r)
	return l, nil
}

// run reads, and reconnects when the connection is lost. The server closes a connection whose
// client reads nothing for 10 s, for example while this process is paused.
func (l *local) run(r *bufio.Reader) {
	defer close(l.done)
	for {
		err := l.read(r)
		l.drop(nil)
		select {
		case <-l.stop:
			return
		default:
		}
		l.c.disconnected(err)
		patience := firstHandshakeTime
		for r = nil; r == nil; {
			wait := time.NewTimer(reconnectWait)
			select {
			case <-l.stop:
				wait.Stop()
				return
			case <-wait.C:
			}
			if r, err = l.dial(patience); errors.Is(err, os.ErrDeadlineExceeded) { // After any error, the loop tries again.
				patience = min(2*patience, handshakeTime)
			}
		}
	}
}

// dial makes a connection with its subscriptions.
func (l *local) dial(patience time.Duration) (*bufio.Reader, error) {
	embedded := embeddedOf(l.c.b)
	pipe, err := embedded.InProcessConn()
	if err != nil {
		return nil, err
	}
	r := bufio.NewReaderSize(pipe, readBytes)
	if err = l.handshake(pipe, r, embedded.users[l.c.class], patience); err == nil && !l.setPipe(pipe) {
		err = ErrClosed
	}
	if err != nil {
		_ = pipe.Close()
		return nil, err
	}
	return r, nil
}

// setPipe installs pipe for writing. It returns false if the backbone is closed.
func (l *local) setPipe(pipe net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.mu.closed {
		l.mu.pipe = pipe
	}
	return !l.mu.closed
}

// handshake authenticates and subscribes, and waits until the server has done both.
func (l *local) handshake(pipe net.Conn, r *bufio.Reader, user *server.User, patience time.Duration) error {
	if err := pipe.SetDeadline(time.Now().Add(patience)); err != nil {
		return err
	}
	if info, err := readLine(r); err != nil || !bytes.HasPrefix(info, []byte("INFO ")) {
		return errors.Join(errProtocol, err)
	}
	options, err := json.Marshal(map[string]any{
		"verbose": false, "pedantic": false, "echo": false, "headers": true, "no_responders": true,
		"protocol": 1, "lang": "go", "version": "", "name": "mirrormq " + l.c.b.config.Name + " " + l.c.class.String(),
		"user": user.Username, "pass": user.Password,
	})
	if err != nil {
		return err
	}
	greeting := fmt.Appendf(nil, "CONNECT %s\r\nSUB %s %s\r\nSUB %s %s\r\n", options,
		l.c.b.ownSubject(l.c.class), messagesID, l.c.b.noRespondersSubject(l.c.class), noRespondersID)
	if l.requests != nil {
		greeting = fmt.Appendf(greeting, "SUB %s%s\r\n", l.requests, requestsID)
	}
	// The pipe has no buffer. A server that refuses the client writes its error and reads no more, so this end must
	// read while it writes. A failed write shows in the reads, and the caller's close ends a waiting one.
	go func() { _, _ = pipe.Write(append(greeting, "PING\r\n"...)) }()
	for {
		line, err := readLine(r)
		if err != nil {
			return err
		}
		switch verb, rest, _ := bytes.Cut(line, []byte(" ")); string(verb) {
		case "PONG":
			return pipe.SetDeadline(time.Time{})
		case "-ERR":
			return fmt.Errorf("%w: %s", errProtocol, line)
		case "MSG", "HMSG":
			// A message may arrive here, because the subscription is already active. It is dropped, like
			// the messages that were sent just before the subscription.
			size, err := payloadSize(rest)
			if err != nil {
				return err
			}
			if _, err := r.Discard(size + len(lineEnd)); err != nil {
				return err
			}
		}
	}
}

// readLine returns a line without its line ending. The result is valid until the next read.
func readLine(r *bufio.Reader) ([]byte, error) {
	line, err := r.ReadSlice('\n')
	if err != nil {
		return nil, err
	}
	return bytes.TrimSuffix(line[:len(line)-1], []byte("\r")), nil
}

// read handles the server's messages until an error occurs.
func (l *local) read(r *bufio.Reader) error {
	for {
		line, err := readLine(r)
		if err != nil {
			return err
		}
		verb, rest, _ := bytes.Cut(line, []byte(" "))
		switch string(verb) {
		case "MSG":
			err = l.message(r, rest)
		case "HMSG":
			err = l.messageWithHeaders(r, rest)
		case "PING":
			l.c.w.control(item{bytes: pong})
		case "-ERR":
			l.c.failed(fmt.Errorf("%w: %s", errProtocol, line))
		case "PONG", "+OK", "INFO":
		default:
			err = fmt.Errorf("%w: %q", errProtocol, verb)
		}
		if err != nil {
			return err
		}
	}
}

// payloadSize parses the last field of the line before a payload: its size in bytes,
// including headers.
func payloadSize(rest []byte) (int, error) {
	size, err := strconv.Atoi(string(rest[bytes.LastIndexByte(rest, ' ')+1:]))
	if err != nil || size < 0 || size > maxPayload {
		return 0, fmt.Errorf("%w: invalid payload size in %q", errProtocol, rest)
	}
	return size, nil
}

// message handles a MSG that carries a frame. rest is the remainder of the MSG line:
// subject, subscription id and size.
func (l *local) message(r *bufio.Reader, rest []byte) error {
	size, err := payloadSize(rest)
	if err != nil {
		return err
	}
	if l.requests != nil && bytes.HasPrefix(rest, l.requests) {
		return l.request(r, string(rest), size)
	}
	head, err := r.Peek(min(size, dataFixed))
	if err == nil && size <= r.Size() && isPart(head, size) {
		// A frame with only part of a message is copied straight from the read buffer into the buffer
		// of the whole message.
		if part, err := r.Peek(size); err == nil {
			l.c.receive(part)
		}
		_, err = r.Discard(size + len(lineEnd))
		return err
	}
	frame := make([]byte, size)
	if _, err := io.ReadFull(r, frame); err != nil {
		return err
	}
	if _, err := r.Discard(len(lineEnd)); err != nil {
		return err
	}
	l.c.receive(frame)
	return nil
}

// request handles a join request. Its MSG line has the subject, subscription id, reply subject and size.
func (l *local) request(r *bufio.Reader, line string, size int) error {
	request := make([]byte, size)
	if _, err := io.ReadFull(r, request); err != nil {
		return err
	}
	if fields := strings.Fields(line); len(fields) == 4 {
		l.c.b.asked(fields[2], request)
	}
	_, err := r.Discard(len(lineEnd))
	return err
}

// messageWithHeaders handles an HMSG, whose line has the subject, the id, the size of the headers and
// the total size. Only the server sends such messages, to report that there were no responders.
func (l *local) messageWithHeaders(r *bufio.Reader, rest []byte) error {
	fields := bytes.Fields(rest)
	if len(fields) < 4 {
		return fmt.Errorf("%w: HMSG %q", errProtocol, rest)
	}
	subject := string(fields[0])
	id := string(fields[1])
	size, err := payloadSize(rest)
	if err != nil {
		return err
	}
	headers := make([]byte, size)
	if _, err := io.ReadFull(r, headers); err != nil {
		return err
	}
	if _, err := r.Discard(len(lineEnd)); err != nil {
		return err
	}
	if id == noRespondersID && bytes.HasPrefix(headers, []byte("NATS/1.0 503")) {
		l.c.noResponders(subject)
	}
	return nil
}

// publish writes an item, or buffers it until the next flush. A frame whose buffer has space for the
// PUB line is written without copying.
func (l *local) publish(i item) error {
	l.mu.Lock()
	pipe := l.mu.pipe
	l.mu.Unlock()
	if pipe == nil {
		return errNotConnected
	}
	if i.subject == "" {
		l.pending = append(l.pending, i.bytes...)
		return nil
	}
	l.line = appendPublishLine(l.line[:0], i)
	if len(l.pending)+len(l.line)+len(i.bytes) <= batchBytes {
		l.pending = append(append(append(l.pending, l.line...), i.bytes...), lineEnd...)
		return nil
	}
	if err := l.flush(); err != nil {
		return err
	}
	if i.frame != nil {
		if whole, ok := i.frame.published(l.line); ok {
			return l.write(pipe, whole)
		}
	}
	l.pending = append(append(append(l.pending, l.line...), i.bytes...), lineEnd...)
	return l.flush()
}

// flush writes the buffered items.
func (l *local) flush() error {
	if len(l.pending) == 0 {
		return nil
	}
	l.mu.Lock()
	pipe := l.mu.pipe
	l.mu.Unlock()
	err := errNotConnected
	if pipe != nil {
		err = l.write(pipe, l.pending)
	}
	l.pending = l.pending[:0]
	if cap(l.pending) > 4*batchBytes {
		l.pending = nil
	}
	return err
}

func (l *local) write(pipe net.Conn, b []byte) error {
	_, err := pipe.Write(b)
	if err != nil {
		l.drop(pipe) // Part of b may have been written, so the connection can't be used any more.
	}
	return err
}

// appendPublishLine appends the PUB line of an item.
func appendPublishLine(dst []byte, i item) []byte {
	dst = append(append(dst, "PUB "...), i.subject...)
	if i.reply != "" {
		dst = append(append(dst, ' '), i.reply...)
	}
	return append(strconv.AppendInt(append(dst, ' '), int64(len(i.bytes)), 10), lineEnd...)
}

// drop closes the current pipe. Given a non-nil pipe, it does so only if that pipe is still
// current.
func (l *local) drop(which net.Conn) {
	l.mu.Lock()
	pipe := l.mu.pipe
	if which != nil && pipe != which {
		pipe = nil
	} else {
		l.mu.pipe = nil
	}
	l.mu.Unlock()
	if pipe != nil {
		_ = pipe.Close()
	}
}

// close ends the connection and waits for its goroutine.
func (l *local) close() {
	l.mu.Lock()
	l.mu.closed = true
	l.mu.Unlock()
	close(l.stop)
	l.drop(nil)
	<-l.done
}
