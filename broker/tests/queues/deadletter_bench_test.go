//go:build unix

package queues

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"syscall"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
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
	started, err := broker.Start(b.Context(), broker.Config{Name: "b1", Data: b.TempDir(), AMQP: "127.0.0.1:0", HTTP: "-", Groups: 2, QueuePlacement: "even"})
	bt.Must(u, err)
	b.Cleanup(func() { bt.Must(u, started.Stop(context.Background())) })
	u.address = started.AMQPAddr().String()
	u.channel = bt.OpenChannel(b, bt.Dial(b, u.address))
	_, err = u.channel.QueueDeclare("dead", true, false, false, false, nil)
	bt.Must(u, err)
	u.dead, err = u.channel.Consume("dead", "", true, false, false, false, nil)
	bt.Must(u, err)
	return u
}

// declareQueues declares the queues q0, q1 and so on, and binds them to amq.fanout.
func (u *deadLetterBench) declareQueues(queues int) {
	const clients = 100
	var all sync.WaitGroup
	for first := range min(clients, queues) {
		ch := bt.OpenChannel(u, bt.Dial(u, u.address))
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
	all.Wait()
	if u.Failed() {
		u.FailNow()
	}
}

// measure calls the given function, which must cause n dead letters. It reports the CPU time that
// the broker and the client use until all the dead letters have arrived.
func (u *deadLetterBench) measure(n int, kill func()) {
	used := func() time.Duration {
		var usage syscall.Rusage
		bt.Must(u, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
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
			u.declareQueues(queues)
			for b.Loop() {
				u.measure(queues, func() {
					bt.Must(u, u.channel.PublishWithContext(b.Context(), "amq.fanout", "", false, false, amqp091.Publishing{Expiration: "0"}))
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
			u.declareQueues(1)
			deliveries, err := u.channel.Consume("q0", "", false, false, false, false, nil)
			bt.Must(u, err)
			tags := make([]uint64, test.messages)
			for b.Loop() {
				for range tags {
					bt.Must(u, u.channel.PublishWithContext(b.Context(), "", "q0", false, false, amqp091.Publishing{Body: make([]byte, 256)}))
				}
				for i := range tags {
					tags[i] = (<-deliveries).DeliveryTag
				}
				if test.order == "random" {
					rand.New(rand.NewPCG(1, 1)).Shuffle(len(tags), func(i, j int) { tags[i], tags[j] = tags[j], tags[i] })
				}
				u.measure(len(tags), func() {
					for _, tag := range tags {
						bt.Must(u, u.channel.Reject(tag, false))
					}
				})
			}
		})
	}
}
