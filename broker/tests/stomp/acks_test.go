package stomp

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/stomptest"
)

// idOf returns the header with which a client of the message's version settles it.
func idOf(message stomptest.Frame) string {
	if id := message.Get("ack"); id != "" {
		return " id:" + id
	}
	return " message-id:" + message.Get("message-id")
}

func TestAckModesInEachVersion(t *testing.T) {
	b := start(t)
	a := b.amqp()
	for _, version := range []string{"1.0", "1.1", "1.2"} {
		for mode, left := range map[string]string{"auto": "", "client": "3", "client-individual": "1 3"} {
			c := b.login("accept-version:" + version)
			fill(c, "1 2 3")
			c.Do("SUBSCRIBE id:a@@b@ destination:/queue/q ack:" + mode)
			c.Expect("MESSAGE", "1")
			second := c.Expect("MESSAGE", "2")
			c.Expect("MESSAGE", "3")
			if hasAck := second.Get("ack") != ""; hasAck != (version == "1.2" && mode != "auto") {
				t.Errorf("version %s, mode %s: got %v, want the header ack only where 1.2 needs it", version, mode, second)
			}
			if mode != "auto" {
				c.Do("ACK content-length:1" + idOf(second)) // Some clients copy the message's headers.
			}
			c.Do("DISCONNECT")
			a.ExpectQueue("q", left)
		}
	}
}

func TestEachSubscriptionHasItsOwnPrefetchAndAcks(t *testing.T) {
	b := start(t)
	c := b.login()
	fill(c, "1 2 3 4")
	c.Do("SUBSCRIBE id:a destination:/queue/q ack:client prefetch-count:1")
	c.Expect("MESSAGE subscription:a", "1")
	c.Do("SUBSCRIBE id:b destination:/queue/q ack:client prefetch-count:1")
	c.Send("ACK" + idOf(c.Expect("MESSAGE subscription:b", "2")))
	c.Expect("MESSAGE subscription:b", "3")
	b.awaitMessages("q", 1, 2)
	c.Do("UNSUBSCRIBE id:a")
	b.awaitMessages("q", 2, 1)
}

func TestNackRequeuesUnlessToldOtherwise(t *testing.T) {
	for setting, headers := range map[string][2]string{"true": {"", " requeue:false"}, "false": {" requeue:true", ""}} {
		t.Run(setting, func(t *testing.T) {
			b := start(t, settings("stomp.default_nack_requeue="+setting))
			c := b.login()
			fill(c, "1")
			c.Do("SUBSCRIBE id:s destination:/queue/q ack:client-individual")
			c.Send("NACK" + idOf(c.Expect("MESSAGE redelivered:false")) + headers[0])
			c.Do("NACK" + idOf(c.Expect("MESSAGE redelivered:true")) + headers[1])
			b.awaitMessages("q", 0, 0)
		})
	}
}

func TestAStaleAckSettlesNothing(t *testing.T) {
	b := start(t)
	const subscribe = "SUBSCRIBE id:s destination:/queue/q ack:client"
	c := b.login()
	fill(c, "1")
	c.Do(subscribe)
	ofConnection := idOf(c.Expect("MESSAGE"))
	c.Do("DISCONNECT")
	c = b.login()
	c.Do("SEND destination:/topic/none") // Both connections now have the same channels.
	c.Do(subscribe)
	ofSubscription := idOf(c.Expect("MESSAGE redelivered:true"))
	c.Send("ACK receipt:r" + ofConnection)
	c.ExpectError("Subscription not found")
	c.Do("UNSUBSCRIBE id:s")
	c.Do(subscribe)
	current := idOf(c.Expect("MESSAGE redelivered:true"))
	c.Send("ACK receipt:r" + ofSubscription)
	c.ExpectError("Subscription not found")
	b.awaitMessages("q", 0, 1)
	c.Do("ACK" + current)
	b.awaitMessages("q", 0, 0)
	c.Send("ACK" + current)
	expectFatal(c, "unknown delivery tag")
}

func TestADeletedQueueEndsOnlyItsSubscription(t *testing.T) {
	b := start(t)
	c := b.login()
	fill(c, "1")
	c.Do("SUBSCRIBE id:s destination:/queue/q ack:client")
	held := c.Expect("MESSAGE")
	bt.Request(t, b.Broker, bt.Guest, "DELETE", "queues/%2f/q", "", 204)
	c.Expect("ERROR subscription:s")
	c.Do("ACK" + idOf(held))
	c.Do("SUBSCRIBE id:s destination:/queue/q")
	c.Send("SEND destination:/queue/q", "2")
	c.Expect("MESSAGE", "2")
}

func TestAConsumerTimeoutEndsOnlyItsSubscription(t *testing.T) {
	b := start(t, func(c *broker.Config) { c.ConsumerTimeout = time.Second })
	c := b.login()
	fill(c, "1")
	c.Do("SUBSCRIBE id:s destination:/queue/q ack:client")
	held := c.Expect("MESSAGE")
	c.Expect("ERROR subscription:s")
	c.Do("ACK" + idOf(held)) // The broker ignores a late ack, as in AMQP.
	b.awaitMessages("q", 1, 0)
	c.Do("SUBSCRIBE id:s destination:/queue/q")
	c.Expect("MESSAGE redelivered:true", "1")
	c.ExpectSilence()
}

func TestOnlyAClientThatIsSilentAfterATimeoutLosesItsConnection(t *testing.T) {
	b := start(t, func(c *broker.Config) { c.ConsumerTimeout = 200 * time.Millisecond })
	fill(b.login(), "1")
	timeOut := func(c *stomptest.Client) {
		c.Do("SUBSCRIBE id:s destination:/queue/q ack:client")
		c.Expect("MESSAGE")
		c.Expect("ERROR subscription:s")
	}
	relay, deaf := b.login(), b.login()
	timeOut(relay)
	relay.Do("SEND destination:/topic/other")
	timeOut(deaf)
	bt.Must(t, deaf.Write("\n")) // A heartbeat is no answer.
	expectFatal(deaf, "timed out")
	relay.ExpectSilence()
}

func TestTransactionsHoldTheirFrames(t *testing.T) {
	b := start(t)
	c, a := b.login(), b.amqp()
	a.Declare("out", nil)
	fill(c, "1")
	c.Do("SUBSCRIBE id:s destination:/queue/q ack:client")
	id := idOf(c.Expect("MESSAGE"))
	for _, name := range []string{"aborted", "committed", "open"} {
		c.Do("BEGIN transaction:" + name)
		c.Send("SEND destination:/queue/out receipt:sent transaction:"+name, name)
		c.Do("ACK transaction:" + name + id)
	}
	c.Do("ABORT transaction:aborted")
	a.ExpectEmpty("out")
	b.awaitMessages("q", 0, 1)
	c.Send("COMMIT transaction:committed receipt:committed")
	for _, receipt := range []string{"sent", "committed"} {
		c.Expect("RECEIPT receipt-id:" + receipt)
	}
	c.Do("BEGIN transaction:committed")
	c.Do("DISCONNECT")
	a.ExpectQueue("out", "committed")
	b.awaitMessages("q", 0, 0)
}

// The acked message is back in its queue, and its next consumer will send the same results.
func TestATransactionWithAStaleAckStoresNothing(t *testing.T) {
	b := start(t)
	c := b.login()
	fill(c, "1")
	c.Do("SUBSCRIBE id:s destination:/queue/q ack:client")
	c.Send("BEGIN transaction:t")
	c.Send("ACK transaction:t" + idOf(c.Expect("MESSAGE")))
	c.Send("SEND transaction:t destination:/queue/q", "result")
	c.Do("UNSUBSCRIBE id:s")
	c.Send("COMMIT transaction:t receipt:r")
	c.ExpectError("Subscription not found")
	c.ExpectSilence()
	b.amqp().ExpectQueue("q", "1")
}

func TestFramesBeforeAHangUpCount(t *testing.T) {
	b := start(t)
	c := b.login()
	fill(c, "1")
	c.Do("SUBSCRIBE id:s destination:/queue/q ack:client")
	text := stomptest.Text
	bt.Must(t, c.Write(text("BEGIN transaction:t")+text("ACK transaction:t"+idOf(c.Expect("MESSAGE")))+
		text("SEND transaction:t destination:/queue/a", "a")+text("COMMIT transaction:t")+text("SEND destination:/queue/b", "b")))
	c.Socket.Close()
	b.awaitQueues(3)
	b.awaitMessages("a", 1, 0)
	b.awaitMessages("b", 1, 0)
	b.awaitMessages("q", 0, 0)
}
