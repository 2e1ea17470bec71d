package bridge

import (
	"errors"
	"fmt"
	"sync"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/internal/base"
)

// errMissing is returned when a broker has no queue of the given name.
var errMissing = errors.New("the queue does not exist")

// errLate is returned when a queue has not answered yet. The next count of that queue looks at the answer.
var errLate = errors.New("the queue has not answered yet")

// counter counts the messages and consumers of queues at one broker. One goroutine owns it.
type counter struct {
	end     *pumps.End
	calls   *sync.WaitGroup  // ends when the connection is closed
	channel *amqp091.Channel // nil until it is needed
	took    time.Duration    // by the latest call that answered in time
	late    map[string]*call
}

// call is a passive declare that has not answered in time.
type call struct {
	start time.Time
	done  chan struct{}
	err   error // set before done is closed
}

// patienceFor returns how long the sweep may wait for a queue. RabbitMQ takes a minute to refuse a classic
// queue whose node is dead. So only a queue that has just shown that it answers gets the whole timeout.
func (c *counter) patienceFor(name string) (time.Duration, error) {
	before := c.late[name]
	switch {
	case before == nil && len(c.late) > int(c.end.Connection.Config.ChannelMax)/2: // Each late call may hold a channel.
		return countTimeout, nil
	case before == nil:
		return min(countPatience+2*c.took, countTimeout), nil
	case base.IsClosed(before.done):
		delete(c.late, name)
		if errors.Is(before.err, errMissing) {
			return countTimeout, nil
		}
		return countTimeout, before.err
	case time.Since(before.start) < countTimeout:
		return 0, errLate
	}
	return 0, c.end.Explain(fmt.Errorf("the queue did not answer within %v", countTimeout))
}

// count declares a queue passively, which also keeps a queue with x-expires alive. A queue that does
// not answer keeps its channel, and the next count opens another one.
func (c *counter) count(name string) (Side, error) {
	patience, err := c.patienceFor(name)
	if err != nil {
		return Side{}, err
	}
	var q amqp091.Queue
	ch, answered, abandoned := c.channel, make(chan struct{}), make(chan struct{})
	this := &call{start: time.Now(), done: make(chan struct{})}
	c.channel = nil
	c.calls.Go(func() {
		defer close(this.done)
		var err error
		if ch == nil {
			ch, err = c.end.Connection.Channel()
		}
		if err == nil {
			q, err = ch.QueueDeclarePassive(name, true, false, false, false, nil)
		}
		var refusal *amqp091.Error
		if errors.As(err, &refusal) && meansMissingQueue(refusal) {
			this.err = errMissing
		} else if err != nil {
			this.err = c.end.Explain(err)
		}
		select {
		case answered <- struct{}{}:
		case <-abandoned:
			if err == nil {
				ch.Close()
			}
		}
	})
	select {
	case <-time.After(patience):
		close(abandoned)
		c.late[name] = this
		return Side{}, errLate
	case <-answered:
	}
	c.took = time.Since(this.start)
	if this.err == nil {
		c.channel = ch
	}
	return Side{Ready: q.Messages, Consumers: q.Consumers}, this.err
}
