package brokertest

import (
	"fmt"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// Producer publishes under one producer name, on a channel in confirm mode.
type Producer struct {
	Client
	Name string
}

// NewProducer opens a connection for the named producer.
func NewProducer(t *testing.T, address, name string) Producer {
	t.Helper()
	ch := OpenChannel(t, Dial(t, address))
	Must(t, ch.Confirm(false))
	return Producer{Client: Client{Channel: ch, T: t}, Name: name}
}

// Message returns a publish with the given sequence number. The number is also the body.
func (p Producer) Message(sequence any) amqp091.Publishing {
	return amqp091.Publishing{
		Body:    fmt.Append(nil, sequence),
		Headers: amqp091.Table{"a": "b", "x-producer": p.Name, "x-producer-sequence": sequence, "z": int32(1)},
	}
}

// Put publishes all messages, waits for their confirms, and returns the bodies of the nacked ones.
func (p Producer) Put(exchange, key string, publishes ...amqp091.Publishing) (nacked []string) {
	p.T.Helper()
	for i, acked := range p.PublishAll(exchange, key, publishes...) {
		if !acked {
			nacked = append(nacked, string(publishes[i].Body))
		}
	}
	return nacked
}

// PublishSequences publishes messages with these sequence numbers and expects acks.
func (p Producer) PublishSequences(queue string, sequences ...int64) {
	p.T.Helper()
	var all []amqp091.Publishing
	for _, n := range sequences {
		all = append(all, p.Message(n))
	}
	if nacked := p.Put("", queue, all...); nacked != nil {
		p.T.Fatalf("the messages %v were nacked, want all acked", nacked)
	}
}

// ExpectSequences empties a queue and expects exactly the messages with these sequence numbers.
func (p Producer) ExpectSequences(queue string, want ...int64) {
	p.T.Helper()
	p.ExpectQueue(queue, strings.Trim(fmt.Sprint(want), "[]"))
}
