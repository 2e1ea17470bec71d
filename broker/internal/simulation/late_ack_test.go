package simulation

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// lateAck settles a message after the queue's leader has given up the consumer's broker.
type lateAck struct {
	how   string // "commit", or STOMP's "ACK" or "NACK" with a receipt
	queue string // "classic" has dead letters, and "single" has none
	moves bool
	held  bool // another consumer has the message meanwhile, and requeues it after the promise
}

// Regression: the message came again if it had followed its queue, or if it should have become a dead letter.
func TestAPromisedAckPreventsARedelivery(t *testing.T) {
	for _, c := range []lateAck{
		{how: "commit", queue: "classic", moves: true},
		{how: "ACK", queue: "classic", moves: true, held: true},
		{how: "NACK", queue: "single", moves: true},
		{how: "NACK", queue: "classic", moves: true},
		{how: "NACK", queue: "classic", held: true},
	} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) { playLate(t, 2, c.play) })
	}
}

func (c lateAck) play(r *run) error {
	late, other := r.hosts[2], r.hosts[0].Broker
	message := stage.Object{"routing_key": c.queue, "properties": stage.Object{}, "payload": "work", "payload_encoding": "string"}
	if err := r.APIAt(other, http.MethodPost, "exchanges/%2F/amq.default/publish", message, nil); err != nil {
		return err
	}
	port, take := stage.STOMP, c.takeWithSTOMP
	if c.how == "commit" {
		port, take = stage.AMQP, c.takeInTransaction
	}
	socket, err := r.DialAt(late.Broker, port)
	if err != nil {
		return err
	}
	defer socket.Close()
	settle, err := take(socket)
	if err == nil && c.moves {
		err = r.moveToOtherGroup(c.queue)
	}
	if err != nil {
		return err
	}

	heal := lateBind{trouble: "cut"}.begin(r, late)
	err = r.awaitRequeue(c.queue)
	requeue := func() error { return nil }
	if err == nil && c.held {
		requeue, err = r.holdMessage(c.queue)
	}
	if err != nil {
		return err
	}
	settled := make(chan error, 1)
	go func() { settled <- settle() }()
	heal()
	if err = errors.Join(<-settled, requeue()); err != nil {
		return err
	}

	deadLetters := 0
	if c.how == "NACK" && c.queue == "classic" {
		deadLetters = 1
	}
	return errors.Join(r.expectMessages(c.queue, 0), r.expectMessages("dead", deadLetters))
}

// takeInTransaction returns a function that acks the message, and waits for the promise.
func (c lateAck) takeInTransaction(socket *stage.Socket) (settle func() error, err error) {
	channel, err := openChannel(socket)
	if err != nil {
		return nil, err
	}
	d, _, err := channel.Get(c.queue, false)
	return func() error { return errors.Join(d.Ack(false), channel.TxCommit()) }, errors.Join(err, channel.Tx())
}

// takeWithSTOMP is like takeInTransaction. The message uses up the prefetch in the former group only, so the
// subscription may get it again.
func (c lateAck) takeWithSTOMP(socket *stage.Socket) (settle func() error, err error) {
	frames := bufio.NewReader(socket.Conn)
	ask := func(frame, answer string) (got string, err error) {
		_, err = io.WriteString(socket.Conn, frame+"\n\n\x00")
		for err == nil && !strings.HasPrefix(strings.TrimSpace(got), answer) {
			got, err = frames.ReadString(0)
		}
		return got, err
	}
	if _, err := ask("CONNECT\naccept-version:1.2\nlogin:guest\npasscode:guest", "CONNECTED"); err != nil {
		return nil, err
	}
	delivery, err := ask("SUBSCRIBE\nid:s\nack:client-individual\ndestination:/amq/queue/"+c.queue, "MESSAGE")
	id := regexp.MustCompile(`\nack:(.*)`).FindStringSubmatch(delivery)
	if id == nil {
		return nil, fmt.Errorf("got %q (error %v), want a message", delivery, err)
	}
	return func() error {
		_, err := ask(c.how+"\nrequeue:false\nreceipt:1\nid:"+id[1], "RECEIPT")
		if err == nil { // This returns a second delivery to the queue.
			_, err = ask("DISCONNECT\nreceipt:2", "RECEIPT")
		}
		return err
	}, nil
}

// holdMessage takes a message through the first broker, without an ack.
func (r *run) holdMessage(queue string) (requeue func() error, err error) {
	socket, err := r.DialAt(r.hosts[0].Broker, stage.AMQP)
	if err != nil {
		return nil, err
	}
	channel, err := openChannel(socket)
	if err != nil {
		return nil, err
	}
	_, found, err := channel.Get(queue, false)
	if err == nil && !found {
		err = errors.New("the queue is empty, want it to have the message again")
	}
	return channel.Close, err
}

func openChannel(socket *stage.Socket) (*amqp091.Channel, error) {
	connection, err := openLibrary(socket.Conn)
	if err != nil {
		return nil, err
	}
	return connection.Channel()
}

func (r *run) moveToOtherGroup(queue string) error {
	other := r.hosts[0].Broker
	var q apitypes.Queue
	if err := r.APIAt(other, http.MethodGet, "queues/%2F/"+queue, nil, &q); err != nil {
		return err
	}
	return r.APIAt(other, http.MethodPost, "cluster/move", stage.Object{"vhost": "/", "queue": queue, "group": 3 - q.Group}, nil)
}

func (r *run) awaitRequeue(queue string) error {
	return r.await("the leader to take the message back", func() error {
		var counts queueCounts
		err := r.APIAt(r.hosts[0].Broker, http.MethodGet, "queues/%2F/"+queue, nil, &counts)
		if err == nil && (counts.Messages != 1 || counts.Unacked > 0) {
			err = fmt.Errorf("%s has %+v", queue, counts)
		}
		return err
	})
}

func (r *run) expectMessages(queue string, want int) error {
	var got []stage.Object
	request := stage.Object{"count": 10, "ackmode": "ack_requeue_false", "encoding": "auto"}
	err := r.APIAt(r.hosts[0].Broker, http.MethodPost, "queues/%2F/"+queue+"/get", request, &got)
	if err == nil && len(got) != want {
		err = fmt.Errorf("%s delivers %d messages after the promise, want %d", queue, len(got), want)
	}
	return err
}
