package transport

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/slots"
)

func TestClosingSocketIsClosed(t *testing.T) {
	for name, test := range map[string]struct {
		client func(net.Conn, *closingSockets)
		after  time.Duration
	}{
		"when its client closes it": {func(c net.Conn, _ *closingSockets) { c.Close() }, 0},
		"when the broker stops":     {func(_ net.Conn, s *closingSockets) { s.close() }, 0},
		"after CloseTimeout":        {func(net.Conn, *closingSockets) {}, CloseTimeout},
		"after CloseTimeout, while its client keeps sending": {func(c net.Conn, _ *closingSockets) {
			for {
				if _, err := c.Write([]byte("more")); err != nil {
					return
				}
				<-time.After(time.Second)
			}
		}, CloseTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client, socket := net.Pipe()
				closed := &closeTime{Conn: socket}
				s, start := newClosingSockets(slots.New(1), nil), time.Now()
				s.add(closed)
				test.client(client, s)
				s.reading.Wait()
				if after := closed.at.Sub(start); after != test.after {
					t.Errorf("the socket was closed after %v, want %v", after, test.after)
				}
			})
		})
	}
}

// closeTime records when a socket is closed.
type closeTime struct {
	net.Conn
	at time.Time
}

func (c *closeTime) Close() error {
	c.at = time.Now()
	return c.Conn.Close()
}
