package clusters

import (
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

func TestTransientExchangesAreDeletedWhenAllBrokersRestart(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3)
	ch := bt.OpenChannel(t, bt.Dial(t, c.Address("b1")))
	bt.DeclareQueue(t, ch, "q", nil)
	for name, durable := range map[string]bool{"kept": true, "gone": false} {
		bt.Must(t, ch.ExchangeDeclare(name, "fanout", durable, false, false, false, nil))
		bt.Must(t, ch.QueueBind("q", "", name, false, nil))
	}
	expect := func(exchange string, there bool) {
		t.Helper()
		for _, name := range c.Names {
			err := bt.OpenChannel(t, bt.Dial(t, c.Address(name))).ExchangeDeclarePassive(exchange, "fanout", true, false, false, false, nil)
			if refusal, _ := err.(*amqp091.Error); (err != nil && (refusal == nil || refusal.Code != amqp091.NotFound)) || there != (err == nil) {
				t.Errorf("the passive declare of exchange %s on broker %s returned %v; the exchange should exist: %v", exchange, name, err, there)
			}
		}
	}
	c.Stop("b1")
	c.Start("b1")
	expect("gone", true) // The other brokers kept running.
	c.Stop(c.Names...)
	c.Start(c.Names...)
	expect("gone", false)
	expect("kept", true)
}
