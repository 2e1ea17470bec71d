package simulation

import (
	"bufio"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// The workers of a relay serve one connection each, until it fails.

// workerPause is the longest time that a worker spends on a message.
const workerPause = 100 * time.Millisecond

// serveQueue passes each delivery of a queue to a function.
func (y *relay) serveQueue(channel *amqp091.Channel, queue string, handle func(number int, m amqp091.Delivery) error) error {
	err := channel.Qos(2, 0, false)
	deliveries, consuming := channel.Consume(queue, "", false, false, false, false, nil)
	if err := errors.Join(err, consuming); err != nil {
		return err
	}
	for m := range deliveries {
		number := y.receive(string(m.Body), m.Redelivered)
		y.Rest(0, workerPause)
		if err := handle(number, m); err != nil {
			return err
		}
	}
	return nil
}

// receive records a delivery, and returns the number of its message.
func (y *relay) receive(body string, redelivered bool) int {
	number, err := strconv.Atoi(body)
	if err != nil || number < 0 || number >= relayMessages {
		y.Failf("got a message with the body %.20q, want a number below %d", body, relayMessages)
		return 0
	}
	y.ledger.deliver(number, redelivered)
	return number
}

// transact takes, publishes and acks in transactions of AMQP 0-9-1.
func (y *relay) transact(socket *stage.Socket, from, to string) error {
	channel, err := openChannel(socket)
	if err == nil {
		err = channel.Tx()
	}
	if err != nil {
		return err
	}
	return y.serveQueue(channel, from, func(number int, m amqp091.Delivery) error {
		y.ledger.step(number, "a worker commits its step from %s to %s", from, to)
		return errors.Join(channel.Publish("", to, false, false, amqp091.Publishing{Body: m.Body}), m.Ack(false), channel.TxCommit())
	})
}

func (y *relay) reject(socket *stage.Socket, from, to string) error {
	channel, err := openChannel(socket)
	if err != nil {
		return err
	}
	return y.serveQueue(channel, from, func(number int, m amqp091.Delivery) error {
		y.ledger.step(number, "a worker rejects it from %s to %s", from, to)
		return m.Reject(false)
	})
}

// transactInSTOMP is like transact.
func (y *relay) transactInSTOMP(socket *stage.Socket, from, to string) error {
	c := subscribeInSTOMP(socket, from)
	for {
		headers, body, err := c.await("MESSAGE")
		if err != nil {
			return err
		}
		number := y.receive(body, headers["redelivered"] == "true")
		y.Rest(0, workerPause)
		y.ledger.step(number, "a worker of STOMP commits its step from %s to %s", from, to)
		c.commit(to, body, headers["ack"])
	}
}

// stompWorker speaks just enough STOMP for a worker. A write that fails shows in the next read.
type stompWorker struct {
	socket *stage.Socket
	input  *bufio.Reader
}

func subscribeInSTOMP(socket *stage.Socket, queue string) stompWorker {
	_, _ = fmt.Fprintf(socket, "CONNECT\naccept-version:1.2\nlogin:guest\npasscode:guest\n\n\x00"+
		"SUBSCRIBE\nid:s\ndestination:/amq/queue/%s\nack:client-individual\nprefetch-count:1\n\n\x00", queue)
	return stompWorker{socket, bufio.NewReader(socket)}
}

// commit sends a whole transaction, and asks for a receipt.
func (c stompWorker) commit(to, body, ack string) {
	_, _ = fmt.Fprintf(c.socket, "BEGIN\ntransaction:t\n\n\x00"+
		"SEND\ntransaction:t\ndestination:/amq/queue/%s\n\n%s\x00"+
		"ACK\ntransaction:t\nid:%s\n\n\x00"+
		"COMMIT\ntransaction:t\nreceipt:r\n\n\x00", to, body, ack)
}

// await skips frames until one has the given command. It gives a silent broker up, because it sends no heartbeats.
func (c stompWorker) await(command string) (headers map[string]string, body string, err error) {
	for {
		_ = c.socket.SetReadDeadline(time.Now().Add(5 * time.Second)) // The read reports a closed socket.
		frame, err := c.input.ReadString(0)
		if err != nil {
			return nil, "", err
		}
		head, body, _ := strings.Cut(strings.Trim(frame, "\n\x00"), "\n\n")
		lines := strings.Split(head, "\n")
		if lines[0] == "ERROR" {
			return nil, "", errors.New(frame)
		}
		if lines[0] != command {
			continue
		}
		headers = make(map[string]string)
		for _, line := range lines[1:] {
			name, value, _ := strings.Cut(line, ":")
			headers[name] = value
		}
		return headers, body, nil
	}
}
