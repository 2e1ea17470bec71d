package simulation

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

const (
	year = 365 * day
	// longestBrief bounds the deadlines that must end within a run. All others last an hour.
	longestBrief = 15 * time.Second
)

// Each broker's wall clock is off by up to a year. One of them also steps, whether its broker runs or not.
func TestNoDeadlineEndsEarlyBesideOneWrongClock(t *testing.T) {
	for seed := uint64(1); seed <= 3; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			if seed > 1 {
				skipInPart(t)
			}
			kinds := named(faults, "kill,stop,power,power-of-all,isolate,transfer", faultName)
			p := plan{
				founders: 3, groups: 3, publishTimeout: stage.ShortTimeout, syncTime: time.Millisecond,
				gap: 6 * time.Second, storm: 40 * time.Second, faults: kinds,
			}
			p.script = drawScript(seed, p)
			playScene(t, seed, p, func(r *run) {
				for _, h := range r.hosts {
					setClocks(r.drawClockError(), h)
				}
				k := &timekeeper{run: r, wrong: r.hosts[seed%3]}
				r.playPhases(r.prepare, k.declare, k.cast, r.playScript, r.checkPlayed, r.clear, k.end)
			})
		})
	}
}

// drawClockError returns seconds, hours or up to a year, in either direction.
func (r *run) drawClockError() time.Duration {
	most := stage.Pick(r.Actor, []time.Duration{10 * time.Second, 2 * time.Hour, year})
	return r.Between(0, 2*most) - most
}

// timekeeper begins deadlines in each group, and tells the ledger when they end. Expired and delayed messages
// arrive in the queue "ended".
type timekeeper struct {
	*run
	wrong     *host
	deadlines sync.Map           // by the body of their message
	retained  []*ledger.Deadline // by group, from 0
}

func (k *timekeeper) declare() error {
	err := k.Declare("ended", nil)
	dies := stage.Object{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "ended"}
	for i := range k.plan.groups {
		stream := fmt.Sprint("retaining-", i)
		k.retained = append(k.retained, k.Ledger.NewDeadline("the retention of "+stream, time.Hour))
		err = errors.Join(err,
			k.declareIn(i+1, fmt.Sprint("brief-", i), dies), k.declareIn(i+1, fmt.Sprint("lasting-", i), dies),
			k.Declare(stream, stage.Object{"x-queue-type": "stream", "x-max-age": "1h"}), k.publishTen(k.hosts[0], stream, nil))
	}
	return err
}

func (k *timekeeper) cast() error {
	k.Begin(stage.Stormy)
	k.background.Go(func() {
		for k.Phase() == stage.Stormy && k.Working() {
			ahead := k.drawClockError()
			k.History.Note("the wall clock of %s jumps to %v from the true time", k.wrong.Name, ahead)
			setClocks(ahead, k.wrong)
			k.Rest(0, 4*time.Second)
		}
	})
	k.background.Go(func() {
		for n := 0; k.Phase() == stage.Stormy && k.Working(); n++ {
			k.visit(func(ctx context.Context, ch *amqp091.Channel) error { return k.begin(ctx, ch, n) })
			k.Rest(0, 400*time.Millisecond)
		}
	})
	k.background.Go(func() {
		for k.Working() {
			k.visit(k.watch)
			k.wait(50 * time.Millisecond)
		}
	})
	return nil
}

// visit uses a connection to any broker for some seconds at most. A fault may end it earlier.
func (k *timekeeper) visit(use func(context.Context, *amqp091.Channel) error) {
	ctx, cancel := context.WithTimeout(k.Context(), 3*time.Second)
	defer cancel()
	_ = k.withSocket(ctx, k.anyHost(), stage.AMQP, func(socket *stage.Socket) error {
		_, channel, err := openPatient(socket.Conn)
		if err != nil {
			return err
		}
		return use(ctx, channel)
	})
}

// begin publishes a message with a TTL or a delay.
func (k *timekeeper) begin(ctx context.Context, ch *amqp091.Channel, n int) error {
	queue, length := fmt.Sprint("brief-", n%k.plan.groups), k.Between(0, longestBrief).Truncate(time.Millisecond)
	if k.Chance(3) { // Only the first message of a queue expires, so the lasting ones have their own.
		queue, length = fmt.Sprint("lasting-", n%k.plan.groups), time.Hour
	}
	name := fmt.Sprint("TTL ", n)
	m := amqp091.Publishing{Expiration: strconv.FormatInt(length.Milliseconds(), 10)}
	if k.Chance(2) {
		queue, name = "ended", fmt.Sprint("delay ", n)
		m = amqp091.Publishing{Headers: amqp091.Table{"x-delay": length.Milliseconds()}}
	}
	m.Body = []byte(name)
	deadline := k.Ledger.NewDeadline(name, length)
	k.deadlines.Store(name, deadline)
	if err := sendConfirmed(ctx, ch, queue, m); err != nil {
		return err
	}
	deadline.Promised()
	return nil
}

func sendConfirmed(ctx context.Context, ch *amqp091.Channel, queue string, m amqp091.Publishing) error {
	if err := ch.Confirm(false); err != nil {
		return err
	}
	m.DeliveryMode = amqp091.Persistent
	confirmation, err := ch.PublishWithDeferredConfirm("", queue, false, false, m)
	if err != nil {
		return err
	}
	if acked, err := confirmation.WaitContext(ctx); !acked {
		return errors.Join(errors.New("a message was not confirmed"), err)
	}
	return nil
}

func (k *timekeeper) watch(_ context.Context, ch *amqp091.Channel) error {
	deliveries, err := ch.Consume("ended", "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	for d := range deliveries {
		deadline, _ := k.deadlines.Load(string(d.Body))
		deadline.(*ledger.Deadline).Ended()
		err = errors.Join(err, d.Ack(false))
	}
	return err
}

// end demands that the brief deadlines end, and that the streams still have their messages.
func (k *timekeeper) end() error {
	if len(k.Ledger.Awaited(time.Hour)) < 5 {
		return errors.New("too few deadlines were confirmed")
	}
	err := k.await("the brief deadlines", func() error {
		if names := k.Ledger.Awaited(longestBrief); len(names) > 0 {
			return fmt.Errorf("%q have not ended", names)
		}
		return nil
	})
	for i, deadline := range k.retained {
		var counts stockCounts
		err = errors.Join(err, k.API(http.MethodGet, "queues/%2F/retaining-"+strconv.Itoa(i), nil, &counts))
		if err == nil && counts.Ready < 10 {
			deadline.Ended()
		}
	}
	return err
}
