package sick

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/bench"
	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/ledger"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// lightRate is the number of events per second in the long measurements.
const lightRate = 20

var errStopped = errors.New("the load was stopped")

type loadConfig struct {
	// urls are the clients' brokers, and the queues are declared at declareAt.
	urls      []string
	declareAt string
	// rate is the number of events per second, or 0 for no limit.
	rate float64
	// declarers is the number of clients that each declare and bind an exclusive queue once a second.
	declarers int
	// keepsQueues leaves the queues behind. RabbitMQ needs seconds to delete a queue that has a stopped member.
	keepsQueues bool
}

// load is the scenario "typical", with declares beside it. No client reconnects: the first error ends the load.
type load struct {
	loadConfig
	confirms, declares timings
	// The load generator's own check won't do: it rejects the redeliveries of a failover, and needs a run of a fixed length.
	ledger ledger.Ledger[string]
	nacks  atomic.Int64

	cancel  context.CancelCauseFunc
	ended   <-chan struct{}
	cause   func() error
	running sync.WaitGroup
}

// startLoad returns once the clients are at work. The load ends with the test at the latest.
func startLoad(t *testing.T, config loadConfig) *load {
	t.Helper()
	all := bench.Scenarios()
	s := all[slices.IndexFunc(all, func(s bench.Named) bool { return s.Name == "typical" })].Scenario
	ctx, cancel := context.WithCancelCause(context.Background())
	l := &load{loadConfig: config, cancel: cancel, ended: ctx.Done()}
	copies := s.Queues / s.Topics
	l.ledger.Forgets = func(m ledger.Message) bool { return m.Nacked || (m.Confirmed && m.Sources() == copies) }
	l.cause = func() error { return context.Cause(ctx) }
	t.Cleanup(l.stop)
	s.Rate, s.Driver = config.rate, recorder{load: l}
	s.WarmUp, s.Duration = 0, 1000*time.Hour
	l.running.Go(func() {
		_, err := bench.Run(ctx, bench.Target{URLs: config.urls}, s)
		cancel(err)
	})
	began := time.Now()
	testsupport.Must(t, l.await(func() error {
		if len(l.confirms.between(began, time.Now())) == 0 {
			return errors.New("no client has published")
		}
		return nil
	}))
	for i := range config.declarers {
		l.running.Go(func() { cancel(fmt.Errorf("a client that declares: %w", l.declareEachSecond(ctx, i))) })
	}
	testsupport.Must(t, l.run(time.Second))
	return l
}

// declareEachSecond returns only with an error.
func (l *load) declareEachSecond(ctx context.Context, client int) error {
	if err := base.Sleep(ctx, time.Second*time.Duration(client)/time.Duration(l.declarers)); err != nil {
		return err
	}
	due := time.Now()
	connection, channel, err := driver.Dial(l.urls[client%len(l.urls)])
	if err != nil {
		return err
	}
	hangUp := func() { _ = connection.CloseDeadline(time.Now().Add(time.Second)) } // It may be broken already.
	defer hangUp()
	defer context.AfterFunc(ctx, hangUp)()
	for {
		end := l.declares.begin()
		queue, err := declareAndBind(channel)
		if err != nil {
			return err
		}
		end()
		if _, err := channel.QueueDelete(queue, false, false, false); err != nil {
			return err
		}
		due = due.Add(time.Second)
		if err := base.Sleep(ctx, time.Until(due)); err != nil {
			return err
		}
	}
}

func declareAndBind(channel *amqp091.Channel) (queue string, err error) {
	declared, err := channel.QueueDeclare("", false, false, true, false, nil)
	if err != nil {
		return "", err
	}
	return declared.Name, channel.QueueBind(declared.Name, declared.Name, "amq.topic", false, nil)
}

// run lets the clients work for a time. It returns early if a client has an error.
func (l *load) run(d time.Duration) error {
	select {
	case <-l.ended:
	case <-time.After(d):
	}
	return l.cause()
}

// await waits until check returns nil. It returns early if a client has an error.
func (l *load) await(check func() error) error {
	ctx, cancel := context.WithTimeout(context.Background(), wait.Patience)
	defer cancel()
	err := wait.Poll(ctx, func() error {
		if l.cause() != nil {
			return nil
		}
		return check()
	})
	return errors.Join(err, l.cause())
}

// verify waits until all messages so far are answered, and the confirmed ones have reached their queues.
func (l *load) verify() error {
	now := time.Now()
	return l.await(func() error {
		// The unanswered ones come first, so that a confirm between the two looks hides no message.
		unanswered := l.ledger.Select(func(m ledger.Message) bool { return m.Published.Before(now) && m.IsUnanswered() })
		// The ledger has forgotten the confirmed messages that have reached all their queues.
		undelivered := l.ledger.Select(func(m ledger.Message) bool { return m.Published.Before(now) && m.Confirmed })
		if len(undelivered)+len(unanswered) > 0 {
			return fmt.Errorf("%d confirmed messages are missing in a queue, and %d publishes have no answer", len(undelivered), len(unanswered))
		}
		return nil
	})
}

// idOf returns the start of a body, which is unique.
func idOf(body []byte) string { return string(body[:bench.MinimumSize]) }

func (l *load) answered(id string, ack bool) {
	if ack {
		l.ledger.Confirm(id)
		return
	}
	l.nacks.Add(1)
	l.ledger.Nack(id)
}

// longestWait returns the longest time of a confirm or a declare that has begun since the given time.
func (l *load) longestWait(since time.Time) time.Duration {
	now := time.Now()
	return max(l.confirms.between(since, now).percentile(100), l.declares.between(since, now).percentile(100))
}

// stop ends the clients, and deletes their queues.
func (l *load) stop() {
	l.cancel(errStopped)
	l.running.Wait()
}

// recorder is the lean driver, and tells the load about each message.
type recorder struct {
	driver.Lean
	load *load
}

func (r recorder) OpenAdmin(string) (driver.Admin, error) {
	admin, err := r.Lean.OpenAdmin(r.load.declareAt)
	if r.load.keepsQueues {
		return keepingAdmin{admin}, err
	}
	return admin, err
}

// keepingAdmin deletes nothing.
type keepingAdmin struct{ driver.Admin }

func (keepingAdmin) Delete(driver.Topology) error { return nil }

func (r recorder) OpenConsumer(url string, from driver.Route, prefetch int, deliver func(driver.Delivery)) (driver.Consumer, error) {
	return r.Lean.OpenConsumer(url, from, prefetch, func(d driver.Delivery) {
		r.load.ledger.Deliver(idOf(d.Body), from.Queue, d.Redelivered)
		deliver(d)
	})
}

func (r recorder) OpenPublisher(url string, to driver.Route, confirmed func(tag uint64, multiple, ack bool)) (driver.Publisher, error) {
	p := &recordedPublisher{load: r.load}
	var err error
	p.Publisher, err = r.Lean.OpenPublisher(url, to, func(tag uint64, multiple, ack bool) {
		if sent := p.unconfirmed.Swap(nil); sent != nil {
			sent.end()
			r.load.answered(sent.id, ack)
		}
		confirmed(tag, multiple, ack)
	})
	return p, err
}

// recordedPublisher REQUIRES that the scenario waits for each confirm.
type recordedPublisher struct {
	driver.Publisher
	load        *load
	unconfirmed atomic.Pointer[sentMessage]
}

type sentMessage struct {
	id  string
	end func()
}

func (p *recordedPublisher) Publish(persistent bool, body []byte) error {
	p.load.ledger.Publish(idOf(body))
	p.unconfirmed.Store(&sentMessage{idOf(body), p.load.confirms.begin()})
	return p.Publisher.Publish(persistent, body)
}
