package broker

import (
	"net"
	"time"
)

// progressConn times out when it makes no progress for the duration of patience. An overall
// deadline would fail on a busy machine.
type progressConn struct {
	net.Conn
	patience time.Duration // 0 means no timeout
}

// progressPiece is the size of one write. Any machine can transfer it in a second.
const progressPiece = 64 << 10

func (c *progressConn) Read(b []byte) (int, error) {
	if c.patience > 0 {
		_ = c.SetReadDeadline(time.Now().Add(c.patience))
	}
	return c.Conn.Read(b)
}

func (c *progressConn) Write(b []byte) (n int, err error) {
	for n < len(b) && err == nil {
		if c.patience > 0 {
			_ = c.SetWriteDeadline(time.Now().Add(c.patience))
		}
		var wrote int
		wrote, err = c.Conn.Write(b[n:min(n+progressPiece, len(b))])
		n += wrote
	}
	return n, err
}
