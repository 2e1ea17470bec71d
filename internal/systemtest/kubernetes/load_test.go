package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/ledger"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

const (
	maxPods = 5
	// pace is a publisher's pause after each confirm, and redial a client's pause before it connects.
	pace   = 250 * time.Millisecond
	redial = 100 * time.Millisecond
)

// Several queues make the load meet several leaders. The kept ones are consumed only at the end, so their
// messages must outlast the whole scenario.
var (
	flowing = []string{"flowing-1", "flowing-2", "flowing-3"}
	kept    = []string{"kept-1", "kept-2", "kept-3"}
	queues  = slices.Concat(flowing, kept)
)

// load is a consumer and a publisher at the Service, a publisher at each pod, and their ledger.
type load struct {
	*site
	stopPublishers        context.CancelFunc
	publishers, consumers sync.WaitGroup
	ledger                ledger.Ledger[int]
	mu                    struct {
		sync.Mutex
		published    int                  // also the number of the newest message
		lastConfirm  map[string]time.Time // by target
		longestPause pause
	}
}

// pause is a time in which a publisher got no confirm.
type pause struct {
	length time.Duration
	began  time.Time
	target string
}

func (p pause) String() string {
	return fmt.Sprintf("%d ms (at %s, from %s)", p.length.Milliseconds(), p.target, p.began.UTC().Format("15:04:05.000"))
}

// startLoad waits for a cluster of so many brokers, declares the queues, and starts the clients.
func (s *site) startLoad(brokers int) *load {
	s.t.Helper()
	s.awaitCluster(brokers)
	s.findService()
	ctx, stop := context.WithCancel(s.t.Context())
	l := &load{site: s, stopPublishers: stop}
	l.mu.lastConfirm = map[string]time.Time{}
	s.t.Cleanup(l.publishers.Wait)
	s.t.Cleanup(l.consumers.Wait)
	for i, queue := range queues {
		l.declare(queue, podName(i%brokers)) // A queue goes to a group that this pod leads.
	}
	for _, target := range targets(maxPods) {
		l.publishers.Go(func() { l.reconnect(ctx, target, func(c *amqp091.Channel) error { return l.publish(ctx, c, target) }) })
	}
	l.consume(flowing)
	l.awaitConfirms(brokers)
	return l
}

func targets(brokers int) []string {
	names := []string{service}
	for pod := range brokers {
		names = append(names, podName(pod))
	}
	return names
}

func (l *load) declare(queue, pod string) {
	wait.Until(l.t, "the queue "+queue, func() error {
		return l.connect(l.t.Context(), pod, func(c *amqp091.Channel) error {
			_, err := c.QueueDeclare(queue, true, false, false, false, nil)
			return err
		})
	})
}

func (l *load) connect(ctx context.Context, target string, work func(*amqp091.Channel) error) error {
	scheme, port := "amqp", "5672"
	if l.tls != nil {
		scheme, port = "amqps", "5671"
	}
	socket, err := l.dial(target, port)
	if err != nil {
		return err
	}
	defer socket.Close()
	defer context.AfterFunc(ctx, func() { socket.Close() })()
	connection, err := amqp091.DialConfig(scheme+"://"+url.UserPassword(l.user, l.password).String()+"@"+service, amqp091.Config{
		TLSClientConfig: l.tls.Clone(), Heartbeat: 10 * time.Second,
		Dial: func(string, string) (net.Conn, error) {
			return socket, socket.SetDeadline(time.Now().Add(wait.Patience))
		},
	})
	if err != nil {
		return err
	}
	c, err := connection.Channel()
	if err != nil {
		return err
	}
	return work(c)
}

func (l *load) reconnect(ctx context.Context, target string, work func(*amqp091.Channel) error) {
	for base.Sleep(ctx, redial) == nil {
		err := l.connect(ctx, target, work)
		if refusal, ok := errors.AsType[*amqp091.Error](err); ok && refusal.Code == amqp091.NotFound {
			l.t.Errorf("%s%s serves clients without their queues, as a second cluster does: %v", systemtest.BrokenPromise, target, err)
			return
		}
	}
}

func (l *load) publish(ctx context.Context, c *amqp091.Channel, target string) error {
	if _, err := c.QueueDeclarePassive(queues[0], true, false, false, false, nil); err != nil {
		return err
	}
	if err := c.Confirm(false); err != nil {
		return err
	}
	for turn := 0; ; turn++ {
		number, sent := l.next(), time.Now()
		confirm, err := c.PublishWithDeferredConfirm("", queues[turn%len(queues)], false, false,
			amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: []byte(strconv.Itoa(number))})
		if err != nil {
			return err
		}
		l.answered(target, number, sent, confirm.Wait())
		if err := base.Sleep(ctx, pace); err != nil {
			return err
		}
	}
}

func (l *load) next() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.published++
	return l.mu.published
}

// answered records the end of a publish. At a pod, a pause is the wait for one answer. At the Service, it is
// the time between two confirms, and so includes the move to another pod.
func (l *load) answered(target string, number int, sent time.Time, isConfirmed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if last, ok := l.mu.lastConfirm[target]; ok && target == service {
		sent = last.Add(pace)
	}
	if length := time.Since(sent); length > l.mu.longestPause.length {
		l.mu.longestPause = pause{length, sent, target}
	}
	if isConfirmed {
		l.ledger.Confirm(number)
		l.mu.lastConfirm[target] = time.Now()
	}
}

func (l *load) consume(queues []string) {
	for _, queue := range queues {
		l.consumers.Go(func() {
			l.reconnect(l.t.Context(), service, func(c *amqp091.Channel) error { return l.receive(c, queue) })
		})
	}
}

func (l *load) receive(c *amqp091.Channel, queue string) error {
	deliveries, err := c.Consume(queue, "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	for d := range deliveries {
		number, _ := strconv.Atoi(string(d.Body)) // A damaged message counts as lost.
		l.ledger.Deliver(number, queue, d.Redelivered)
		if err := d.Ack(false); err != nil {
			return err
		}
	}
	return nil
}

// awaitConfirms waits until the Service and so many pods have confirmed more messages, for every queue.
func (l *load) awaitConfirms(brokers int) {
	l.t.Helper()
	for range queues {
		since := time.Now()
		wait.Until(l.t, "confirms", func() error {
			l.mu.Lock()
			defer l.mu.Unlock()
			for _, target := range targets(brokers) {
				if !l.mu.lastConfirm[target].After(since) {
					return fmt.Errorf("%s confirms nothing", target)
				}
			}
			return nil
		})
	}
}

// settle waits until a complete cluster of so many brokers confirms messages at every pod.
func (l *load) settle(brokers int) {
	l.t.Helper()
	l.awaitCluster(brokers)
	l.awaitConfirms(brokers)
}

// takePause returns the longest pause since the last call.
func (l *load) takePause() pause {
	l.mu.Lock()
	defer l.mu.Unlock()
	longest := l.mu.longestPause
	l.mu.longestPause = pause{}
	return longest
}

// mark returns a function that excuses the loss of all messages that were confirmed after the mark.
func (l *load) mark() (excuse func()) {
	before := l.ledger.Select(ledger.Message.IsConfirmed)
	return func() {
		for _, number := range l.ledger.Select(ledger.Message.IsConfirmed) {
			if !slices.Contains(before, number) {
				l.ledger.Excuse(number)
			}
		}
	}
}

// finish stops the publishers of a settled cluster, and demands every confirmed message.
func (l *load) finish() {
	l.t.Helper()
	l.stopPublishers()
	l.publishers.Wait()
	l.consume(kept)
	confirmed := len(l.ledger.Select(ledger.Message.IsConfirmed))
	wait.Until(l.t, "all confirmed messages", func() error {
		if lost := l.ledger.Select(ledger.Message.IsLost); len(lost) > 0 {
			return fmt.Errorf("%s%d of %d confirmed messages are lost, first number %d", systemtest.BrokenPromise, len(lost), confirmed, lost[0])
		}
		return nil
	})
	l.note("none of %d confirmed messages is lost without an excuse", confirmed)
}
