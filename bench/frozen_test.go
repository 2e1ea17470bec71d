//go:build unix

package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

const (
	frozenQueue = "orders"
	// frozenPace is a publisher's pause after each confirm.
	frozenPace = 10 * time.Millisecond
	// frozenLimit is how long the measurement waits for a client to go on.
	frozenLimit = 30 * time.Second
)

// library uses a client library as a careful program would. It begins at the first of its URLs. The methods publish and
// consume report each message until ctx ends.
type library interface {
	// declare creates a queue with three replicas, and returns the name of its leader.
	declare(ctx context.Context, c *launch.Cluster) (leader string, err error)
	publish(ctx context.Context, urls []string, confirmed func()) error
	consume(ctx context.Context, urls []string, received func()) error
}

// TestMeasureFrozenBroker stops a queue's leader with SIGSTOP, and prints for how long a publisher and a consumer at that
// broker stand still. A second publisher, at another broker, feeds the consumer.
func TestMeasureFrozenBroker(t *testing.T) {
	systemtest.Suite(t)
	ctx, stop := signal.NotifyContext(t.Context(), os.Interrupt, syscall.SIGTERM) // A frozen broker would outlive this process.
	defer stop()
	binary := systemtest.Binary(t)
	table := "| client and broker | publisher's pause, s | consumer's pause, s |\n| --- | --- | --- |\n"
	for _, row := range []struct {
		name, title string
		program     launch.Program
		library     library
	}{
		{"sdk", "our Go SDK on MirrorMQ", launch.MirrorMQ{Binary: binary}, sdkLibrary{}},
		{"rabbitmq", "amqp091-go on RabbitMQ", launch.RabbitMQ{}, amqpLibrary{}},
		{"jetstream", "nats.go on JetStream", launch.JetStream{Binary: binary}, natsLibrary{nats.DefaultPingInterval}},
		{"jetstream-pings", "the same with a ping every second", launch.JetStream{Binary: binary}, natsLibrary{time.Second}},
	} {
		t.Run(row.name, func(t *testing.T) {
			if err := launch.Installed(row.program); err != nil {
				testsupport.Impossible(t, err.Error())
			}
			testsupport.Must(t, withCluster(ctx, row.program, launch.Config{Dir: t.TempDir()}, 3, func(c *launch.Cluster) error {
				defer c.Kill()
				publisher, consumer, err := freezeLeader(ctx, c, row.library)
				if err == nil {
					table += fmt.Sprintf("| %s | %s | %s |\n", row.title, publisher, consumer)
				}
				return err
			}))
		})
	}
	fmt.Print(table)
}

// freezeLeader returns the two pauses, as the table shows them.
func freezeLeader(ctx context.Context, c *launch.Cluster, l library) (publisher, consumer string, err error) {
	name, err := l.declare(ctx, c)
	if err != nil {
		return "", "", err
	}
	leader := slices.Index([]string{"b1", "b2", "b3"}, name)
	if leader < 0 {
		return "", "", fmt.Errorf("the leader is %q, want one of the brokers", name)
	}
	urls := slices.Concat(c.URLs()[leader:], c.URLs()[:leader])

	var clients sync.WaitGroup
	defer clients.Wait()
	defer c.Kill() // A client may wait for the frozen broker.
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	var confirms, deliveries eventTimes
	clients.Go(func() { end(l.publish(ctx, urls, confirms.add)) })
	clients.Go(func() { end(l.consume(ctx, urls, deliveries.add)) })
	clients.Go(func() { end(l.publish(ctx, urls[1:], func() {})) })
	flowsAfter := func(moment time.Time) error {
		ctx, cancel := context.WithDeadline(ctx, moment.Add(frozenLimit))
		defer cancel()
		return wait.Poll(ctx, func() error {
			if min(confirms.countAfter(moment), deliveries.countAfter(moment)) < 100 {
				return errors.New("the messages don't flow")
			}
			return nil
		})
	}
	if err := flowsAfter(time.Now()); err != nil {
		return "", "", errors.Join(err, context.Cause(ctx))
	}
	frozen := time.Now()
	if err := syscall.Kill(-c.Brokers[leader].PID(), syscall.SIGSTOP); err != nil { // RabbitMQ is a group of processes.
		return "", "", err
	}
	_ = flowsAfter(frozen.Add(100 * time.Millisecond)) // The table shows if they have not gone on.
	return confirms.pauseAfter(frozen), deliveries.pauseAfter(frozen), context.Cause(ctx)
}

// eventTimes is safe for concurrent use.
type eventTimes struct {
	mu    sync.Mutex
	times []time.Time
}

func (e *eventTimes) add() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.times = append(e.times, time.Now())
}

func (e *eventTimes) after(moment time.Time) []time.Time {
	e.mu.Lock()
	defer e.mu.Unlock()
	first, _ := slices.BinarySearchFunc(e.times, moment, time.Time.Compare)
	return slices.Clone(e.times[first:])
}

func (e *eventTimes) countAfter(moment time.Time) int { return len(e.after(moment)) }

// pauseAfter returns the longest time without an event, in seconds.
func (e *eventTimes) pauseAfter(moment time.Time) string {
	var longest time.Duration
	for _, at := range e.after(moment) {
		longest, moment = max(longest, at.Sub(moment)), at
	}
	if open := time.Since(moment); open > longest {
		return fmt.Sprintf("over %.0f", open.Truncate(time.Second).Seconds())
	}
	return fmt.Sprintf("%.2f", longest.Seconds())
}

type sdkLibrary struct{}

func (sdkLibrary) run(ctx context.Context, urls []string, service func(context.Context, *client.Client) error) error {
	c, err := client.Dial(ctx, strings.Join(urls, ","), client.Config{InOrder: true})
	if err != nil {
		return err
	}
	defer c.Close(ctx)
	if err := c.Declare(ctx, client.Queue{Name: frozenQueue, Type: client.QuorumQueue}); err != nil {
		return err
	}
	return service(ctx, c)
}

func (l sdkLibrary) declare(ctx context.Context, c *launch.Cluster) (string, error) {
	if err := l.run(ctx, c.URLs(), func(context.Context, *client.Client) error { return nil }); err != nil {
		return "", err
	}
	text, err := get(ctx, strings.Replace(c.Brokers[0].HTTPURL(), "//", "//guest:guest@", 1)+"/api/queues/%2F/"+frozenQueue)
	if err != nil {
		return "", err
	}
	var queue struct{ Node string }
	err = json.Unmarshal([]byte(text), &queue)
	return queue.Node, err
}

func (l sdkLibrary) publish(ctx context.Context, urls []string, confirmed func()) error {
	return l.run(ctx, urls, func(ctx context.Context, c *client.Client) error {
		p, err := c.NewProducer(ctx, client.ProducerConfig{})
		for ; err == nil; err = base.Sleep(ctx, frozenPace) {
			if err := p.Publish(ctx, client.Message{RoutingKey: frozenQueue}); err != nil {
				return err
			}
			confirmed()
		}
		return err
	})
}

func (l sdkLibrary) consume(ctx context.Context, urls []string, received func()) error {
	return l.run(ctx, urls, func(ctx context.Context, c *client.Client) error {
		return c.Consume(ctx, frozenQueue, client.ConsumerConfig{}, func(context.Context, *client.Delivery) error {
			received()
			return nil
		})
	})
}

// amqpLibrary has amqp091-go's default heartbeat of 10 s. After an error it connects to the next broker.
type amqpLibrary struct{}

func (amqpLibrary) onChannel(ctx context.Context, url string, use func(*amqp091.Channel) error) error {
	conn, err := amqp091.Dial(url)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.CloseDeadline(time.Now()) })()
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	return use(ch)
}

func (l amqpLibrary) reconnecting(ctx context.Context, urls []string, use func(*amqp091.Channel) error) error {
	for i := 0; base.Sleep(ctx, frozenPace) == nil; i++ {
		_ = l.onChannel(ctx, urls[i%len(urls)], use) // The pause shows the effect of an error.
	}
	return nil
}

// declare relies on RabbitMQ's default, by which the declaring client's broker leads.
func (l amqpLibrary) declare(ctx context.Context, c *launch.Cluster) (string, error) {
	return "b1", l.onChannel(ctx, c.URLs()[0], func(ch *amqp091.Channel) error {
		_, err := ch.QueueDeclare(frozenQueue, true, false, false, false, amqp091.Table{"x-queue-type": "quorum"})
		return err
	})
}

func (l amqpLibrary) publish(ctx context.Context, urls []string, confirmed func()) error {
	return l.reconnecting(ctx, urls, func(ch *amqp091.Channel) (err error) {
		for err = ch.Confirm(false); err == nil; err = base.Sleep(ctx, frozenPace) {
			confirm, err := ch.PublishWithDeferredConfirm("", frozenQueue, false, false, amqp091.Publishing{DeliveryMode: amqp091.Persistent})
			if err != nil {
				return err
			}
			if confirm.Wait() {
				confirmed()
			}
		}
		return err
	})
}

func (l amqpLibrary) consume(ctx context.Context, urls []string, received func()) error {
	return l.reconnecting(ctx, urls, func(ch *amqp091.Channel) error {
		if err := ch.Qos(64, 0, false); err != nil {
			return err
		}
		deliveries, err := ch.Consume(frozenQueue, "", false, false, false, false, nil)
		if err != nil {
			return err
		}
		for d := range deliveries {
			received()
			_ = d.Ack(false) // After an error the deliveries end.
		}
		return nil
	})
}

// natsLibrary reconnects by itself, after two unanswered pings. It publishes again if an ack takes a second.
type natsLibrary struct{ pingInterval time.Duration }

func (l natsLibrary) run(urls []string, use func(jetstream.JetStream) error) error {
	conn, err := nats.Connect(strings.Join(urls, ","), nats.DontRandomize(), nats.PingInterval(l.pingInterval))
	if err != nil {
		return err
	}
	defer conn.Close()
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(time.Second))
	if err != nil {
		return err
	}
	return use(js)
}

func (l natsLibrary) declare(ctx context.Context, c *launch.Cluster) (leader string, err error) {
	admin, err := driver.JetStream{Replicas: 3}.OpenAdmin(c.URLs()[0])
	if err != nil {
		return "", err
	}
	if err := errors.Join(admin.Declare(driver.Topology{Queues: []string{frozenQueue}, MaxUnacked: 1000}), admin.Close()); err != nil {
		return "", err
	}
	err = l.run(c.URLs(), func(js jetstream.JetStream) error {
		stream, err := js.Stream(ctx, frozenQueue)
		if err == nil {
			leader = stream.CachedInfo().Cluster.Leader
		}
		return err
	})
	return leader, err
}

func (l natsLibrary) publish(ctx context.Context, urls []string, confirmed func()) error {
	return l.run(urls, func(js jetstream.JetStream) error {
		for base.Sleep(ctx, frozenPace) == nil {
			if _, err := js.Publish(ctx, frozenQueue, nil); err == nil {
				confirmed()
			}
		}
		return nil
	})
}

func (l natsLibrary) consume(ctx context.Context, urls []string, received func()) error {
	return l.run(urls, func(js jetstream.JetStream) error {
		consumer, err := js.Consumer(ctx, frozenQueue, frozenQueue)
		if err != nil {
			return err
		}
		consuming, err := consumer.Consume(func(m jetstream.Msg) {
			received()
			_ = m.Ack() // The message then comes again.
		})
		if err != nil {
			return err
		}
		defer consuming.Stop()
		<-ctx.Done()
		return nil
	})
}
