package client_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
	"github.com/mirrormq/mirrormq/internal/systemtest/testcluster"
	"github.com/mirrormq/mirrormq/internal/testsupport/ledger"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

var (
	rollFor   = flag.Duration("rolling", 12*time.Second, "how long to keep killing brokers in turn")
	rollEvery = flag.Duration("every", 3*time.Second, "interval between two kills")
)

const (
	rollers     = 4                     // the number of producers, and of consumers
	rollPace    = 10 * time.Millisecond // the interval between a goroutine's publishes
	rollWriters = 4                     // goroutines per producer
	settleTime  = 2 * time.Minute       // timeout for the messages in flight at the end
)

// victims are brokers that can be killed and started again.
type victims interface {
	urls() string
	// strike kills the nth broker, and starts it again.
	strike(ctx context.Context, n int) error
}

// Three brokers are killed in turn while producers and consumers run. Every confirmed message is
// consumed, and every duplicate has the redelivered flag.
func TestARollingKillOfThreeBrokers(t *testing.T) {
	parallel(t)
	cluster := startCluster(t)
	r := roll(t, threeBrokers{cluster})
	for _, duplicated := range r.duplicated {
		t.Errorf("BROKEN PROMISE: %s", duplicated)
	}
}

// This is the rolling-kill test against one RabbitMQ broker, which makes no promise about duplicates.
func TestARollingKillOfRabbitMQ(t *testing.T) {
	parallel(t)
	wanted := *onRabbitMQ
	flag.Visit(func(f *flag.Flag) { wanted = wanted || f.Name == "rolling" })
	if testing.Short() || !wanted {
		t.Skip("runs with -rabbitmq or -rolling, because RabbitMQ takes long to start")
	}
	program := peer.RabbitMQ(t)
	roll(t, &oneBroker{t, systemtest.Start(t, program, launch.Config{Dir: t.TempDir()})})
}

type threeBrokers struct{ *testcluster.Cluster }

func (c threeBrokers) urls() string {
	var list []string
	for _, b := range c.Brokers {
		list = append(list, b.URL())
	}
	return strings.Join(list, ",")
}

func (c threeBrokers) strike(ctx context.Context, n int) error {
	b := c.Brokers[n%len(c.Brokers)]
	c.Kill(b)
	return c.Restart(ctx, b)
}

type oneBroker struct {
	t *testing.T
	*launch.Broker
}

func (o *oneBroker) urls() string { return o.URL() }

func (o *oneBroker) strike(context.Context, int) error {
	o.Kill()
	o.Broker = systemtest.Start(o.t, o.Program, o.Config)
	return nil
}

// rolled records the outcome of each message of a run.
type rolled struct {
	ledger     ledger.Ledger[string]
	unknown    atomic.Int64 // publishes that were not confirmed
	struck     []time.Time  // when a broker was killed
	duplicated []string
}

// roll runs producers and consumers while brokers are killed. It fails the test if a confirmed
// message is not consumed.
func roll(t *testing.T, brokers victims) *rolled {
	t.Helper()
	r := new(rolled)
	config := client.Config{Logger: rollLogger(t)}
	setup := dial(t, brokers.urls(), config)
	declare(t, setup, client.Queue{Name: "rolling", Type: client.QuorumQueue})

	consuming, stopConsuming := context.WithCancel(t.Context())
	defer stopConsuming()
	producing, stopProducing := context.WithCancel(t.Context())
	defer stopProducing()
	var producers, consumers sync.WaitGroup
	var clients []*client.Client
	for i := range rollers {
		c, p := dial(t, brokers.urls(), config), dial(t, brokers.urls(), config)
		clients = append(clients, c, p)
		consumers.Go(func() {
			if err := c.Consume(consuming, "rolling", client.ConsumerConfig{Concurrency: 2}, r.take); err != nil {
				t.Errorf("consumer %d: %v", i, err)
			}
		})
		sender := producer(t, p, client.ProducerConfig{})
		for j := range rollWriters {
			producers.Go(func() { r.produce(producing, t, sender, fmt.Sprintf("%d.%d", i, j)) })
		}
	}
	strikes := r.strike(t, brokers)
	stopProducing()
	producers.Wait()
	r.awaitAll(t)
	stopConsuming()
	consumers.Wait()

	for _, body := range r.ledger.Select(ledger.Message.IsRepeatedWithoutFlag) {
		unflagged := r.ledger.Message(body).Unflagged()
		r.duplicated = append(r.duplicated, fmt.Sprintf("message %s arrived %d times without the redelivered flag; times relative to the nearest kill: %s", body, len(unflagged), r.told(unflagged)))
	}
	var total client.Stats
	for _, c := range clients {
		s := c.Stats()
		total.Reconnects += s.Reconnects
		total.Republished += s.Republished
		total.Delivered += s.Delivered
		total.Redelivered += s.Redelivered
		total.Stale += s.Stale
	}
	t.Logf("%d kills; %d messages confirmed, %d not confirmed; %d duplicated without the redelivered flag; %d reconnects, %d republished, %d delivered, %d redelivered, %d stale",
		strikes, len(r.ledger.Select(ledger.Message.IsConfirmed)), r.unknown.Load(), len(r.duplicated), total.Reconnects, total.Republished, total.Delivered, total.Redelivered, total.Stale)
	return r
}

// told formats the times of deliveries as offsets from the nearest kill.
func (r *rolled) told(deliveries []ledger.Delivery) string {
	var list []string
	for _, delivery := range deliveries {
		nearest := time.Duration(math.MaxInt64)
		for _, kill := range r.struck {
			if d := delivery.At.Sub(kill); d.Abs() < nearest.Abs() {
				nearest = d
			}
		}
		list = append(list, fmt.Sprintf("%+d ms", nearest.Milliseconds()))
	}
	return strings.Join(list, ", ")
}

// rollLogger returns a logger that writes to the file named by MIRRORMQ_TEST_LOG, or nil if that
// variable is not set.
func rollLogger(t *testing.T) *slog.Logger {
	path := os.Getenv("MIRRORMQ_TEST_LOG")
	if path == "" {
		return nil
	}
	file, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { file.Close() })
	return slog.New(slog.NewTextHandler(file, nil))
}

// strike kills brokers in turn for the configured duration, and at least once.
func (r *rolled) strike(t *testing.T, brokers victims) (strikes int) {
	t.Helper()
	for end := time.Now().Add(*rollFor); ; strikes++ {
		<-time.After(*rollEvery) // Let messages flow before each kill, and after the last kill.
		if strikes > 0 && time.Now().After(end) {
			return strikes
		}
		ctx, cancel := context.WithTimeout(t.Context(), settleTime)
		r.struck = append(r.struck, time.Now())
		err := brokers.strike(ctx, strikes)
		cancel()
		if err != nil {
			t.Fatal(err)
		}
	}
}

func (r *rolled) produce(ctx context.Context, t *testing.T, p *client.Producer, name string) {
	pace := time.NewTicker(rollPace)
	defer pace.Stop()
	for n := 0; ; n++ {
		body := fmt.Sprintf("%s.%d", name, n)
		switch err := p.Publish(ctx, client.Message{RoutingKey: "rolling", Body: []byte(body)}); {
		case err == nil:
			r.ledger.Confirm(body)
		case errors.Is(err, client.ErrNotSent), errors.Is(err, client.ErrUnconfirmed), errors.Is(err, client.ErrNacked):
			r.unknown.Add(1)
		default:
			t.Errorf("publish %s: %v", body, err)
		}
		select {
		case <-pace.C:
		case <-ctx.Done():
			return
		}
	}
}

// take is the consumers' handler.
func (r *rolled) take(_ context.Context, d *client.Delivery) error {
	r.ledger.Deliver(string(d.Body), "", d.Redelivered)
	return nil
}

// awaitAll waits until all confirmed messages have arrived, or fails the test.
func (r *rolled) awaitAll(t *testing.T) {
	t.Helper()
	wait.Within(t, settleTime, "all confirmed messages", func() error {
		if lost := r.ledger.Select(ledger.Message.IsLost); len(lost) > 0 {
			return fmt.Errorf("BROKEN PROMISE: %d messages were confirmed but never consumed: %v", len(lost), lost[:min(10, len(lost))])
		}
		return nil
	})
}
