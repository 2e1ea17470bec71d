package limits

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
)

// row is a way to misbehave. Its function returns when ctx ends, or earlier. It ignores errors, because the broker
// may close a neighbour's socket.
type row struct {
	name      string
	publishes bool // only such neighbours may block publishers, until they leave
	play      func(ctx context.Context, n neighbour)
}

var rows = []row{
	{"never-reads", false, neverRead},
	{"reads-single-bytes", false, readSingleBytes},
	{"never-acknowledges", false, neverAcknowledge},
	{"stops-within-a-message", true, stopWithinAMessage},
	{"fills-headers", true, fillHeaders},
	{"subscribes-to-everything", false, subscribeToEverything},
	{"reconnects-with-new-names", false, reconnectWithNewNames},
}

// neighbour is one client of a cell.
type neighbour struct {
	column
	place
	address string
	// largeMessage returns the same bytes for all neighbours of a cell, so that the test needs little memory.
	largeMessage func() []byte
}

// connect returns a socket that has sent the login and the given number of subscriptions. It closes with ctx.
func (n neighbour) connect(ctx context.Context, subscriptions int) (net.Conn, error) {
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", n.address)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { socket.Close() })
	_ = socket.(*net.TCPConn).SetReadBuffer(64 << 10) // The kernel must not take the messages off the broker's hands.
	hello := n.login(n.place)
	for i := range subscriptions {
		hello = append(hello, n.subscribe(n.place, i)...)
	}
	_, err = socket.Write(hello)
	return socket, err
}

func neverRead(ctx context.Context, n neighbour) { _, _ = n.connect(ctx, 1) }

func readSingleBytes(ctx context.Context, n neighbour) {
	socket, err := n.connect(ctx, 1)
	for one := make([]byte, 1); err == nil && base.Sleep(ctx, 5*time.Millisecond) == nil; {
		_, err = socket.Read(one)
	}
}

func neverAcknowledge(ctx context.Context, n neighbour) {
	if socket, err := n.connect(ctx, 1); err == nil {
		_, _ = io.Copy(io.Discard, socket)
	}
}

// filler is the text of all large headers and bodies.
var filler = strings.Repeat("x", 12<<20)

func stopWithinAMessage(ctx context.Context, n neighbour) {
	if socket, err := n.connect(ctx, 0); err == nil {
		message := n.largeMessage()
		_, _ = socket.Write(message[:len(message)-1000])
	}
}

// fillHeaders sends about 12 MiB, and reads none of the messages that come back.
func fillHeaders(ctx context.Context, n neighbour) {
	socket, err := n.connect(ctx, 1)
	for i := 0; err == nil && i < len(filler)/n.maxHeader; i++ {
		_, err = socket.Write(n.publish(n.place, i, filler[:n.maxHeader], "small"))
	}
}

func subscribeToEverything(ctx context.Context, n neighbour) { _, _ = n.connect(ctx, 100) }

// reconnectWithNewNames stays until the broker has had time for the subscription. It asks for the few large
// messages: a thousand small ones for each of its persistent sessions would be an ordinary backlog, which has no bound.
func reconnectWithNewNames(ctx context.Context, n neighbour) {
	n.number -= n.number % len(kinds)
	for first, i := n.client, 0; ctx.Err() == nil; i++ {
		n.client = fmt.Sprint(first, "-", i)
		visit, leave := context.WithTimeout(ctx, 50*time.Millisecond)
		neverRead(visit, n)
		<-visit.Done()
		leave()
	}
}
