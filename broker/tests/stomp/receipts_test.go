package stomp

import (
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

func TestAReceiptForAllEarlierMessagesFailsAfterAnUnreportedRefusal(t *testing.T) {
	b := start(t)
	b.amqp().Declare("q", amqp091.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
	told := b.login()
	fill(told, "fits")
	told.Send("SEND destination:/queue/q receipt:r", "refused")
	told.Expect("ERROR receipt-id:r")
	told.Do("DISCONNECT")

	untold := b.login()
	untold.Send("SEND destination:/queue/q", "refused")
	untold.Send("DISCONNECT receipt:bye")
	untold.Expect("ERROR receipt-id:bye")

	worker := b.login()
	worker.Do("SUBSCRIBE id:s destination:/queue/in ack:client")
	b.login().Do("SEND destination:/queue/in")
	job := worker.Expect("MESSAGE")
	worker.Send("SEND destination:/queue/q", "refused")
	worker.Send("ACK receipt:r" + idOf(job))
	worker.Expect("ERROR receipt-id:r")
	worker.Do("DISCONNECT") // The client knows of the loss by now.
}
