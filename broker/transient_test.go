package broker

import (
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

func TestExchangesThatAreNotDurableGoWhenAllBrokersRestart(t *testing.T) {
	c := startCluster(t, 3)
	c.eventually("all to read newer formats", func() bool { return c.brokers["b1"].metadata.FormatLevel() >= 1 })
	ch := openChannel(t, dial(t, c.address("b1")))
	if _, err := ch.QueueDeclare("q", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	for name, durable := range map[string]bool{"kept": true, "gone": false} {
		must(t, ch.ExchangeDeclare(name, "fanout", durable, false, false, false, nil))
		must(t, ch.QueueBind("q", "", name, false, nil))
	}
	expect := func(exchange string, there bool) {
		t.Helper()
		for _, name := range c.names {
			err := openChannel(t, dial(t, c.address(name))).ExchangeDeclarePassive(exchange, "fanout", true, false, false, false, nil)
			if refusal, _ := err.(*amqp091.Error); err != nil && (refusal == nil || refusal.Code != amqp091.NotFound) || there != (err == nil) {
				t.Errorf("exchange %s at %s: got %v, want it to exist: %v", exchange, name, err, there)
			}
		}
	}
	c.stop("b1")
	c.start("b1")
	expect("gone", true) // The other brokers kept running.
	c.stop(c.names...)
	c.start(c.names...)
	expect("gone", false)
	expect("kept", true)
}
