package amqp091clients

import (
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// errInterrupted is wrapped by the errors that a fault explains.
var errInterrupted = errors.New("interrupted")

// closure is a channel.close or a connection.close from the broker.
type closure struct {
	code       uint16
	text       string
	connection bool
	answers    bool // it names the method that has caused it
	badDisk    bool // its broker's disk has had a fault
}

func (c *closure) Error() string { return fmt.Sprintf("closed with %d %s", c.code, c.text) }

// program is an actor with the goroutines of its sockets.
type program struct {
	*stage.Actor
	// sockets is joined only at the end, so that a socket that stalls doesn't delay the next connection.
	sockets sync.WaitGroup
}

// reconnect plays sessions until the run ends. It fails the run unless the manual explains a session's error.
func (p *program) reconnect(session func(*connection)) {
	for p.Working() {
		l := p.guest()
		c := p.newConnection(l)
		p.connect(c, l)
		if c.err == nil {
			session(c)
		}
		if !p.Misbehaves(3) {
			c.close()
		}
		c.drop()
		switch {
		case c.err == errClosed:
		case p.isExcused(c.err):
			p.Tell("loses its connection: %v", c.err)
		default:
			p.Failf("%v", c.err)
		}
	}
}

// isExcused reports whether a fault or an operator explains an error. The code 541 must answer a request,
// which may find no leader in time. Without a request it says that a message is damaged, which needs a bad disk.
func (p *program) isExcused(err error) bool {
	var c *closure
	switch {
	case !errors.As(err, &c):
		return errors.Is(err, errInterrupted)
	case c.code != amqp.CodeInternalError:
		return c.code == amqp.CodeConnectionForced
	case c.answers:
		return p.Faults() > 0
	}
	return c.badDisk && strings.HasSuffix(c.text, "can't be read")
}
