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

func TestTheReceiptOfAnAckInATransactionFailsAfterAnUnreportedRefusal(t *testing.T) {
	b := start(t)
	b.amqp().Declare("q", amqp091.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
	worker := b.login()
	fill(worker, "fits")
	worker.Do("SUBSCRIBE id:s destination:/queue/in ack:client")
	b.login().Do("SEND destination:/queue/in")
	job := worker.Expect("MESSAGE")
	worker.Send("SEND destination:/queue/q", "refused")
	worker.Send("BEGIN transaction:t")
	worker.Send("ACK receipt:acked transaction:t" + idOf(job))
	worker.Send("COMMIT receipt:committed transaction:t")
	worker.Expect("ERROR receipt-id:acked")
	worker.Expect("RECEIPT receipt-id:committed") // It speaks only of the transaction.
	worker.Do("DISCONNECT")
	b.awaitMessages("in", 0, 0)
}
