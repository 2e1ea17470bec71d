package bridge

import (
	"errors"
	"fmt"
	"regexp"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/links"
)

// errMissing is returned when a broker has no queue of the given name.
var errMissing = errors.New("the queue does not exist")

// unavailable matches RabbitMQ's reasons for a queue that exists but is down. They have the same reply
// code as a missing queue.
var unavailable = regexp.MustCompile(`^NOT_FOUND - (home node |failed to perform )|(has crashed and failed to restart|stopped by supervisor|due to timeout)$`)

// counter counts the messages and consumers of queues at one broker. One goroutine owns it.
type counter struct {
	end     *links.End
	timeout time.Duration
	calls   *sync.WaitGroup // ends when the connection is closed
	channel *amqp.Channel   // nil until it is needed
}

// count declares a queue passively, which also keeps a queue with x-expires alive. A queue that does
// not answer keeps its channel, and the next count opens another one.
func (c *counter) count(name string) (Side, error) {
	var q amqp.Queue
	ch, answer, abandoned := c.channel, make(chan error), make(chan struct{})
	c.channel = nil
	c.calls.Go(func() {
		var err error
		if ch == nil {
			ch, err = c.end.Connection.Channel()
		}
		if err == nil {
			q, err = ch.QueueDeclarePassive(name, true, false, false, false, nil)
		}
		select {
		case answer <- err:
		case <-abandoned:
			if err == nil {
				ch.Close()
			}
		}
	})
	timer := time.NewTimer(c.timeout)
	defer timer.Stop()
	var refusal *amqp.Error
	select {
	case <-timer.C:
		close(abandoned)
		return Side{}, c.end.Explain(fmt.Errorf("the queue did not answer within %v", c.timeout))
	case err := <-answer:
		if errors.As(err, &refusal) && refusal.Code == amqp.NotFound && !unavailable.MatchString(refusal.Reason) {
			return Side{}, errMissing
		} else if err != nil {
			return Side{}, c.end.Explain(err)
		}
	}
	c.channel = ch
	return Side{Ready: q.Messages, Consumers: q.Consumers}, nil
}
