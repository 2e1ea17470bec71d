package stomp

import "testing"

func TestATransactionWithARefusedFrameStoresNothing(t *testing.T) {
	b := start(t)
	c := b.login()
	fill(c, "job")
	c.Do("SUBSCRIBE id:s destination:/queue/q ack:client-individual")
	c.Send("BEGIN transaction:t")
	c.Send("ACK transaction:t" + idOf(c.Expect("MESSAGE")))
	c.Send("SEND transaction:t destination:/queue/q priority:high", "result")
	c.Send("COMMIT transaction:t receipt:r")
	c.ExpectError("Invalid header")
	c.Expect("ERROR receipt-id:r")
	c.Do("DISCONNECT")
	b.amqp().ExpectQueue("q", "job")
}

func TestALaterCumulativeAckDoesNotRemoveTheMessageOfAnAbortedTransaction(t *testing.T) {
	b := start(t)
	c := b.login()
	fill(c, "first second")
	c.Do("SUBSCRIBE id:s destination:/queue/q ack:client")
	first, second := idOf(c.Expect("MESSAGE")), idOf(c.Expect("MESSAGE"))
	c.Send("BEGIN transaction:t")
	c.Send("ACK transaction:t" + first)
	c.Send("SEND transaction:t destination:/queue/q priority:high", "result")
	c.ExpectError("Invalid header")
	c.Send("COMMIT transaction:t")
	c.Send("ACK" + second)
	c.ExpectError("The transaction is aborted")
	c.ExpectEnd()
	b.amqp().ExpectQueue("q", "first second")
}

func TestAFlagThatIsNeitherTrueNorFalseKeepsItsDefault(t *testing.T) {
	b := start(t)
	c := b.login()
	c.Do("SEND destination:/queue/q durable:1", "kept")
	c.Do("DISCONNECT")
	c = b.login()
	c.Do("SUBSCRIBE id:s destination:/amq/queue/q ack:client")
	c.Send("NACK requeue:yes" + idOf(c.Expect("MESSAGE", "kept")))
	c.Expect("MESSAGE", "kept")
}
