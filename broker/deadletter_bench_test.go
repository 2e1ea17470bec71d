//go:build unix

package broker

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"syscall"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// deadLetterBench is a broker with a log, and a client that consumes its dead letters.
type deadLetterBench struct {
	*testing.B
	address string
	channel *amqp091.Channel
	dead    <-chan amqp091.Delivery
	cpu     time.Duration
	letters int
}

func newDeadLetterBench(b *testing.B) *deadLetterBench {
	u := &deadLetterBench{B: b}
	broker, err := Start(b.Context(), Config{Name: "b1", Data: b.TempDir(), AMQP: "127.0.0.1:0", HTTP: "-", Groups: 2})
	u.must(err)
	b.Cleanup(func() { u.must(broker.Stop(context.Background())) })
	u.address = broker.AMQPAddr().String()
	u.channel = openChannel(b, dial(b, u.address))
	_, err = u.channel.QueueDeclare("dead", true, false, false, false, nil)
	u.must(err)
	u.dead, err = u.channel.Consume("dead", "", true, false, false, false, nil)
	u.must(err)
	return u
}

func (u *deadLetterBench) must(err error) {
	u.Helper()
	if err != nil {
		u.Fatal(err)
	}
}

// declare declares the queues q0, q1 and so on, and binds them to amq.fanout.
func (u *deadLetterBench) declare(queues int) {
	const clients = 100
	var all sync.WaitGroup
	for first := range min(clients, queues) {
		ch := openChannel(u, dial(u, u.address))
		all.Go(func() {
			for i := first; i < queues; i += clients {
				q, err := ch.QueueDeclare(fmt.Sprint("q", i), true, false, false, false, amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
				if err == nil {
					err = ch.QueueBind(q.Name, "", "amq.fanout", false, nil)
				}
				if err != nil {
					u.Error(err)
					return
				}
			}
		})
	}
	if all.Wait(); u.Failed() {
		u.FailNow()
	}
}

// measure reports the CPU time of broker and client from the call of kill until n dead letters have come.
func (u *deadLetterBench) measure(n int, kill func()) {
	used := func() time.Duration {
		var usage syscall.Rusage
		u.must(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	before := used()
	kill()
	for range n {
		if _, open := <-u.dead; !open {
			u.Fatalf("the channel closed, want %d dead letters", n)
		}
	}
	u.cpu, u.letters = u.cpu+used()-before, u.letters+n
	u.ReportMetric(float64(u.cpu.Microseconds())/float64(u.letters), "cpu-µs/letter")
}

func BenchmarkDeadLettersOfManyQueues(b *testing.B) {
	for _, queues := range []int{1000, 50_000} {
		b.Run(fmt.Sprint(queues), func(b *testing.B) {
			u := newDeadLetterBench(b)
			u.declare(queues)
			for b.Loop() {
				u.measure(queues, func() {
					u.must(u.channel.PublishWithContext(b.Context(), "amq.fanout", "", false, false, amqp091.Publishing{Expiration: "0"}))
				})
			}
		})
	}
}

func BenchmarkDeadLettersOfRejections(b *testing.B) {
	for _, test := range []struct {
		order    string
		messages int
	}{{"ascending", 100_000}, {"random", 10_000}, {"random", 300_000}} {
		b.Run(fmt.Sprint(test.order, "/", test.messages), func(b *testing.B) {
			u := newDeadLetterBench(b)
			u.declare(1)
			deliveries, err := u.channel.Consume("q0", "", false, false, false, false, nil)
			u.must(err)
			tags := make([]uint64, test.messages)
			for b.Loop() {
				for range tags {
					u.must(u.channel.PublishWithContext(b.Context(), "", "q0", false, false, amqp091.Publishing{Body: make([]byte, 256)}))
				}
				for i := range tags {
					tags[i] = (<-deliveries).DeliveryTag
				}
				if test.order == "random" {
					rand.New(rand.NewPCG(1, 1)).Shuffle(len(tags), func(i, j int) { tags[i], tags[j] = tags[j], tags[i] })
				}
				u.measure(len(tags), func() {
					for _, tag := range tags {
						u.must(u.channel.Reject(tag, false))
					}
				})
			}
		})
	}
}
