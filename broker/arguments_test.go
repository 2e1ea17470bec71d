package broker

import (
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/amqp"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// Earlier versions accepted arguments of any size. Existing objects with large arguments keep
// working, and clients can still redeclare them.
func TestOnlyWhatIsNewHasALimitOfItsArguments(t *testing.T) {
	b := deadLetterBroker(t, t.TempDir())
	note := strings.Repeat("n", 100_000)
	old := amqp.Table{"note": note}
	exchange, err := topology.AppendDeclareExchange(raftgroup.TakeOps(), &topology.Exchange{Vhost: "/", Name: "old", Kind: "headers", Durable: true, Arguments: old})
	must(t, err)
	_, err = b.metadata.Change(t.Context(), exchange)
	must(t, err)
	_, _, err = b.metadata.DeclareQueue(t.Context(), topology.Queue{Vhost: "/", Name: "old", Durable: true, Arguments: old, Type: "classic"})
	must(t, err)
	binding, err := topology.AppendBind(raftgroup.TakeOps(), &topology.Binding{Vhost: "/", Source: "old", Destination: "old", Arguments: old})
	must(t, err)
	_, err = b.metadata.Change(t.Context(), binding)
	must(t, err)

	declare := map[string]func(c deadLetterClient, name string) error{
		"exchange": func(c deadLetterClient, name string) error {
			return c.ExchangeDeclare(name, "headers", true, false, false, false, amqp091.Table{"note": note})
		},
		"queue": func(c deadLetterClient, name string) error {
			_, err := c.QueueDeclare(name, true, false, false, false, amqp091.Table{"note": note})
			return err
		},
		"binding": func(c deadLetterClient, name string) error {
			return c.QueueBind("old", "", "old", false, amqp091.Table{"note": note + name[3:]})
		},
	}
	for what, do := range declare {
		if err := do(deadLetterChannel(t, b), "old"); err != nil {
			t.Errorf("redeclaring an existing %s: %v", what, err)
		}
		err := do(deadLetterChannel(t, b), "new one")
		if !refused(t, err, 406) || !strings.Contains(err.Error(), "at most 8192 are allowed") {
			t.Errorf("new %s: got %v, want 406 for too large arguments", what, err)
		}
	}
}
