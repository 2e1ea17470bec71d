package differential

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// The channels of a script. Each worker has at most one consumer, because two would share its delivery tags in any order.
const (
	observer uint16 = iota + 1
	administrator
	publisher
	visitor
	firstWorker
	lastWorker = firstWorker + 2
)

// steadyLooks is how often in a row RabbitMQ must show the same facts before a step counts as done.
const steadyLooks = 3

// pair has a connection to each broker.
type pair struct {
	t            testing.TB
	theirs, ours *client
}

func (p pair) each(do func(*client)) {
	do(p.theirs)
	do(p.ours)
}

// call sends a request, and records its answer.
func (p pair) call(channel uint16, m amqp.Method) {
	p.t.Logf("channel %d: %s %+v", channel, m.ID(), m)
	p.each(func(c *client) {
		c.open(channel)
		c.send(channel, m)
		c.record(channel)
	})
}

// tell sends a method that has no answer.
func (p pair) tell(channel uint16, m amqp.Method) {
	p.t.Logf("channel %d: %s %+v", channel, m.ID(), m)
	p.each(func(c *client) {
		c.open(channel)
		c.send(channel, m)
	})
}

// send publishes a message. Its confirm is the channel's next answer.
func (p pair) send(m message) {
	p.t.Logf("publish %.10s %+v %+v", m.body, m.BasicPublish, m.properties.Headers)
	p.each(func(c *client) {
		if c.open(publisher) {
			c.ask(publisher, &amqp.ConfirmSelect{})
		}
		c.publish(publisher, m)
	})
}

// look returns what a broker has sent since the last agreement, and its queues' counts.
func (p pair) look(c *client, queues map[string]*queue) facts {
	f := facts{}
	for name, q := range queues {
		f.addFields(p.t, "queue "+name, q.kind(), c.count(name))
	}
	for channel := firstWorker; channel <= lastWorker; channel++ {
		c.flush(channel)
	}
	f.addMethods(p.t, c.seen)
	return f
}

// agree waits until both brokers have done the last step alike, and returns the methods that RabbitMQ has
// sent. Neither broker says when a step's last effect has happened. So RabbitMQ must also have come to rest,
// and pending must accept its facts.
func (p pair) agree(queues map[string]*queue, pending func(facts) error) []received {
	var last facts
	var looks int
	p.until(func() error {
		theirs := p.look(p.theirs, queues)
		if !maps.Equal(theirs, last) {
			last, looks = theirs, 0
		}
		if looks++; looks < steadyLooks {
			return errors.New("RabbitMQ has not come to rest")
		}
		return errors.Join(pending(theirs), differ(theirs, p.look(p.ours, queues)))
	})
	seen := p.theirs.seen
	for _, r := range seen {
		p.t.Logf("    channel %d gets %s %+v %.10s", r.channel, r.method.ID(), r.method, r.body)
	}
	p.each(func(c *client) { c.seen = nil })
	return seen
}

// until ends the script unless check succeeds in time.
func (p pair) until(check func() error) {
	ctx, cancel := context.WithTimeout(p.t.Context(), *patience)
	defer cancel()
	if err := wait.Poll(ctx, check); err != nil {
		p.t.Fatal(err)
	}
}

func differ(theirs, ours facts) error {
	const shown = 200
	lines := compare(theirs, ours)
	if len(lines) == 0 {
		return nil
	}
	return fmt.Errorf("the brokers differ in %d values:\n%s", len(lines), strings.Join(lines[:min(shown, len(lines))], "\n"))
}
