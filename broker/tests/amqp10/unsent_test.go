package amqp10

import (
	"fmt"
	"testing"

	azure "github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	wire "github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

func TestAMessageThatWasNeverSentDoesNotCountAsDelivered(t *testing.T) {
	b, old, c := start(t)
	const messages = 20
	ends := map[string]func(s *rawSession, handle uint32){
		"detach": func(s *rawSession, handle uint32) {
			s.write(s.frame(wire.Detach).Uint(handle).Bool(true).EndFrame())
			s.expect(wire.Detach)
		},
		"end": func(s *rawSession, _ uint32) {
			s.write(s.frame(wire.End).EndFrame())
			s.expect(wire.End)
		},
		"socket": func(s *rawSession, _ uint32) { s.socket.Close() },
	}
	for name, end := range ends {
		for _, mode := range []uint8{unsettled, settled} {
			queue := fmt.Sprint(name, mode)
			old.Declare(queue, amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": 0})
			c.sendRange(c.sender("/queues/"+queue), 1, messages)
			s := dialRaw(t, b).begin(0, 0)
			l := s.receiver("/queues/"+queue, mode)
			s.credit(l, 0, messages, 0)
			awaitUnacked(t, old, queue, messages, messages)
			end(s, l)
			wait.For(t, "the consumer to end", func() bool {
				return bt.ValueOf[amqp091.Queue](t)(old.QueueDeclarePassive(queue, true, false, false, false, nil)).Consumers == 0
			})
			if n := old.Messages(queue); n != messages {
				t.Fatalf(bt.BrokenPromise+"%s has %d messages, want all %d", queue, n, messages)
			}
			c.expectRange(c.receiver("/queues/"+queue, azure.ReceiverOptions{Credit: messages}), 1, messages)
		}
	}
}

func TestOnlyTheSentMessagesOfAnEndedSessionCountAsDelivered(t *testing.T) {
	b, old, c := start(t)
	old.Declare("limited", amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": 0})
	c.sendRange(c.sender("/queues/limited"), 1, 5)
	s := dialRaw(t, b).begin(0, 2)
	s.credit(s.receiver("/queues/limited", unsettled), 0, 5, 0)
	s.expectRange(1, 2)
	awaitUnacked(t, old, "limited", 5, 5)
	s.write(s.frame(wire.End).EndFrame())
	s.expect(wire.End)
	wait.For(t, "three messages to return", func() bool { return old.Messages("limited") == 3 })
	old.ExpectQueue("limited", "3 4 5")
}
