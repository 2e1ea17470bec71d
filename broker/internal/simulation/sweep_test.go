package simulation

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// The sweep empties the shared queues and reads the streams, after all actors have ended. It uses
// RabbitMQ's library, so no run rests on our codecs alone.

// queueCounts is the part of a queue's object in the HTTP API that the sweep checks.
type queueCounts struct {
	Messages int            `json:"messages"`
	Unacked  int            `json:"messages_unacknowledged"`
	Removed  map[string]int `json:"messages_removed"`
	Totals   struct {
		Publish int `json:"publish"`
	} `json:"message_stats"`
}

func (r *run) sweep() error {
	lengths, err := r.awaitRest()
	if err != nil {
		return err
	}
	h := r.servingHost()
	socket, err := r.DialAt(h.Broker, stage.AMQP)
	if err != nil {
		return err
	}
	defer socket.Close()
	connection, err := openLibrary(socket)
	if err != nil {
		return err
	}
	for q, length := range lengths {
		channel, err := connection.Channel()
		if err == nil {
			err = r.sweepQueue(channel, socket.Broker, q, length)
		}
		if err != nil {
			return fmt.Errorf("the sweep of %s: %w", q.Name, err)
		}
	}
	return connection.Close()
}

func openLibrary(socket net.Conn) (*amqp091.Connection, error) {
	dial := func(string, string) (net.Conn, error) { return socket, nil }
	return amqp091.DialConfig("amqp://guest:guest@simulated/", amqp091.Config{Dial: dial, Heartbeat: 5 * time.Second})
}

func (r *run) counts(q *ledger.Queue) (counts queueCounts, err error) {
	err = r.APIAt(r.servingHost().Broker, http.MethodGet, "queues/%2F/"+q.Name, nil, &counts)
	return counts, err
}

// awaitRest returns the lengths of the queues, once they stay the same, and no message is unacked.
func (r *run) awaitRest() (map[*ledger.Queue]int, error) {
	lengths := map[*ledger.Queue]int{}
	return lengths, r.await("the queues to come to rest", func() (restless error) {
		r.wait(2 * time.Second)
		for _, q := range slices.Concat(r.Queues, r.Streams) {
			counts, err := r.counts(q)
			if before, known := lengths[q]; err == nil && (!known || counts.Messages != before || counts.Unacked > 0) {
				err = fmt.Errorf("%s had %d messages, and now has %+v", q.Name, before, counts)
			}
			lengths[q] = counts.Messages
			restless = errors.Join(restless, err)
		}
		return restless
	})
}

// sweepQueue expects exactly as many messages as the HTTP API has counted.
func (r *run) sweepQueue(channel *amqp091.Channel, broker string, q *ledger.Queue, length int) error {
	var arguments amqp091.Table
	var record func(amqp091.Delivery)
	if q.Stream {
		arguments = amqp091.Table{"x-stream-offset": "first"}
		reader := r.Ledger.Reader("the sweep", q)
		record = func(d amqp091.Delivery) { reader.Got(uint64(d.Headers["x-stream-offset"].(int64)), d.Body) }
		defer reader.Complete()
	} else {
		consumer := r.Ledger.Consumer("the sweep", q, broker)
		record = func(d amqp091.Delivery) { consumer.Got(d.Body, d.Redelivered).Acked() }
	}
	if err := channel.Qos(200, 0, false); err != nil {
		return err
	}
	deliveries, err := channel.Consume(q.Name, "", false, false, false, false, arguments)
	if err != nil {
		return err
	}
	for got := 0; ; got++ {
		patience := 200 * time.Millisecond
		if got < length {
			patience = 20 * time.Second
		}
		select {
		case d := <-deliveries:
			if d.Acknowledger == nil {
				return errors.New("the broker has ended the consumer")
			}
			record(d)
			if err := d.Ack(false); err != nil {
				return err
			}
		case <-time.After(patience):
			if got != length {
				r.Failf("%s has delivered %d messages, but the HTTP API had counted %d", q.Name, got, length)
			}
			return channel.Close()
		}
	}
}

// checkCounts demands empty queues. The totals must balance only if each queue has kept its leader and its group,
// because the leaders keep them in memory: see docs/reference/http-api.md.
func (r *run) checkCounts() error {
	hasAllTotals := r.Faults() == 0 && len(r.plan.script) == 0 && !r.plan.movesQueues
	for _, q := range r.Queues {
		counts, err := r.counts(q)
		if err != nil {
			return err
		}
		removed := 0
		for reason, n := range counts.Removed {
			if reason != "duplicate" && reason != "refused" {
				removed += n
			}
		}
		if counts.Messages != 0 || (hasAllTotals && removed != counts.Totals.Publish) {
			return fmt.Errorf("%s has %+v", q.Name, counts)
		}
	}
	if hasAllTotals {
		r.Reach(countsBalanced)
	}
	return nil
}
