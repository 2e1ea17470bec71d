package pumps

import (
	"sync"
	"time"
)

// creditQuiet is the time without a message after which none counts as being on its way.
const creditQuiet = time.Second

// credit is the flow control of an AMQP 1.0 receiver. It issues credit only when the broker has used
// all earlier credit, because no message is on its way then.
//
// RabbitMQ 3 overlooks the messages that are on their way when credit arrives, and so sends more than it
// may. The unsigned counter of go-amqp then wraps. The next grant is either unlimited, or adds up to
// zero and is dropped, which stops the link for good.
//
// Credit is also issued after creditQuiet. A broker may spend credit on a transfer that it aborts, and
// go-amqp does not report such a transfer.
type credit struct {
	issue func(uint32) error // does not block
	mu    struct {
		sync.Mutex
		unused   int // issued, and not yet answered with a message
		withheld int // waits until nothing is unused
		quiet    *time.Timer
	}
}

// add lets the broker send n more messages.
func (c *credit) add(n int) error { return c.change(n, 0) }

// use records that a message has arrived.
func (c *credit) use() error { return c.change(0, 1) }

func (c *credit) change(added, used int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.withheld += added
	c.mu.unused -= used
	switch {
	case c.mu.withheld == 0:
	case c.mu.unused <= 0:
		return c.release()
	case c.mu.quiet == nil:
		c.mu.quiet = time.AfterFunc(creditQuiet, c.onQuiet)
	default:
		c.mu.quiet.Reset(creditQuiet)
	}
	return nil
}

func (c *credit) onQuiet() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.withheld > 0 {
		_ = c.release() // The receiver's next call reports a broken link.
	}
}

// release issues the withheld credit. REQUIRES: mu held.
func (c *credit) release() error {
	n := c.mu.withheld
	c.mu.unused, c.mu.withheld = c.mu.unused+n, 0
	return c.issue(uint32(n))
}
