package migration

import (
	"fmt"
	"slices"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// application is the user's queues and live clients.
type application struct {
	t     *testing.T
	sites []*site // indexed by side
	// backlog holds the queues with waiting messages. They have no clients until the end.
	backlog []*queue
	flows   []*flow
}

// role is the task of a live client.
type role int

const (
	publisher role = iota
	consumer
)

// flow is a queue with a live publisher and a live consumer. Its arrays are indexed by role.
type flow struct {
	*queue
	clients [2]client
	sides   [2]side
	stops   [2]func()
	// first is the client that moves first.
	first role
}

var quorum = amqp091.Table{"x-queue-type": "quorum"}

// addBacklog declares queues at the old broker, and fills each with n messages.
func (a *application) addBacklog(vhost string, queues, n int) {
	a.t.Helper()
	kinds := []amqp091.Table{nil, quorum, {"x-max-priority": 3}, {"x-dead-letter-exchange": "amq.fanout"}}
	for i := range queues {
		q := &queue{vhost: vhost, name: fmt.Sprint("backlog-", i), arguments: kinds[i%len(kinds)]}
		a.backlog = append(a.backlog, q)
		a.with(oldSide, vhost, q.declare)
		a.with(oldSide, vhost, func(channel *amqp091.Channel) error { return q.fill(channel, n) })
	}
}

// addFlow declares a queue at the old broker, and starts its clients there.
func (a *application) addFlow(vhost string, arguments amqp091.Table, publishes, consumes client, first role) {
	a.t.Helper()
	q := &queue{vhost: vhost, name: fmt.Sprint("live-", len(a.flows)), arguments: arguments}
	f := &flow{queue: q, clients: [2]client{publishes, consumes}, first: first}
	a.flows = append(a.flows, f)
	a.with(oldSide, vhost, q.declare)
	a.start(f, publisher, oldSide)
	a.start(f, consumer, oldSide)
}

// with runs work on a new connection of the application's user.
func (a *application) with(on side, vhost string, work func(*amqp091.Channel) error) {
	a.t.Helper()
	must(a.t, withChannel(a.sites[on].urls(app, vhost)[0], work))
}

func (a *application) start(f *flow, r role, on side) {
	urls := a.sites[on].urls(app, f.vhost)
	shift := (slices.Index(a.flows, f) + int(r)) % len(urls) // The clients spread over the brokers.
	f.sides[r], f.stops[r] = on, f.clients[r](a.t, f.queue, on, slices.Concat(urls[shift:], urls[:shift]))
}

// moveOneOfEach moves one client of each flow, one after the other, and then waits until messages flow.
// The first call splits each flow between both sides. The second call moves the remaining clients.
func (a *application) moveOneOfEach(to side) {
	a.t.Helper()
	for _, f := range a.flows {
		r := f.first
		if f.sides[r] == to {
			r = 1 - r
		}
		if f.sides[r] == 1-to {
			f.stops[r]()
			a.start(f, r, to)
		}
	}
	a.awaitFlow()
}

// awaitFlow waits until each consumer has received a message that was confirmed after this call.
func (a *application) awaitFlow() {
	a.t.Helper()
	var newest []int
	for _, f := range a.flows {
		newest = append(newest, f.newest())
	}
	wait.Within(a.t, patience, "new messages", func() error {
		for i, f := range a.flows {
			if !f.arrivedAfter(newest[i], f.sides[consumer]) {
				return fmt.Errorf("no new message of %s has passed from its publisher on %v to its consumer on %v", f.name, f.sides[publisher], f.sides[consumer])
			}
		}
		return nil
	})
}

func (a *application) queues() []*queue {
	all := slices.Clone(a.backlog)
	for _, f := range a.flows {
		all = append(all, f.queue)
	}
	return all
}

// judge stops the clients, collects the waiting messages from the side that stays, and checks every
// account. The function twice returns the number of extra copies that the command has reported.
func (a *application) judge(stays side, twice func(*queue) int) {
	a.t.Helper()
	for _, f := range a.flows {
		f.stops[publisher]()
		f.stops[consumer]()
	}
	var confirmed, extra, reported int
	for _, q := range a.queues() {
		a.with(stays, q.vhost, func(channel *amqp091.Channel) error { return q.collect(channel, stays) })
		// Only a queue whose messages have all taken the same way keeps its order.
		v := q.judge(twice(q), stays == newSide && slices.Contains(a.backlog, q))
		for _, broken := range v.broken {
			a.t.Errorf("%squeue %s in vhost %s: %s", systemtest.BrokenPromise, q.name, q.vhost, broken)
		}
		confirmed, extra, reported = confirmed+v.confirmed, extra+v.extra, reported+twice(q)
	}
	a.t.Logf("%d confirmed messages, %d extra copies; the command reported at most %d", confirmed, extra, reported)
}
