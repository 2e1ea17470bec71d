package driver

import (
	"fmt"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// amqpAdmin is a connection for declaring and deleting over AMQP. Its speed does not matter, so both
// AMQP drivers use amqp091-go for this connection.
type amqpAdmin struct {
	conn *amqp091.Connection
	ch   *amqp091.Channel
}

// OpenAdmin implements Driver.
func (AMQP091) OpenAdmin(url string) (Admin, error) {
	conn, ch, err := Dial(url)
	if err != nil {
		return nil, err
	}
	return &amqpAdmin{conn: conn, ch: ch}, nil
}

// OpenAdmin implements Driver.
func (Lean) OpenAdmin(url string) (Admin, error) { return AMQP091{}.OpenAdmin(url) }

// published returns the route to use in basic.publish. If the route has an exchange, the queue name
// is cleared, because a fanout exchange needs no routing key.
func (r Route) published() Route {
	if r.Exchange != "" {
		r.Queue = ""
	}
	return r
}

// arguments returns the arguments of basic.consume.
func (r Route) arguments() map[string]any {
	if r.Start == nil {
		return nil
	}
	return map[string]any{"x-stream-offset": r.Start}
}

// Arguments returns the arguments with which t's queues are declared over AMQP.
func (t Topology) Arguments() amqp091.Table {
	arguments := amqp091.Table{}
	for name, value := range map[string]string{"x-queue-type": t.QueueType, "x-ack-quorum": t.AckQuorum} {
		if value != "" {
			arguments[name] = value
		}
	}
	if t.Expires > 0 && t.QueueType != "stream" {
		arguments["x-expires"] = t.Expires.Milliseconds()
	}
	return arguments
}

// Declare creates the queues. If t has an exchange, Declare also creates that exchange as a durable
// exchange, and binds the queues to it.
func (a *amqpAdmin) Declare(t Topology) error {
	if t.Exchange != "" {
		if err := a.ch.ExchangeDeclare(t.Exchange, t.exchangeKind(), true, t.Expires > 0, false, false, nil); err != nil {
			return fmt.Errorf("driver: declare %s: %w", t.Exchange, err)
		}
	}
	for _, queue := range t.Queues {
		if _, err := a.ch.QueueDeclare(queue, true, false, false, false, t.Arguments()); err != nil {
			return fmt.Errorf("driver: declare %s: %w", queue, err)
		}
		if t.Exchange == "" {
			continue
		}
		if err := a.ch.QueueBind(queue, t.bindingKey(queue), t.Exchange, false, nil); err != nil {
			return fmt.Errorf("driver: bind %s: %w", queue, err)
		}
	}
	return nil
}

// Delete removes the queues and the exchange.
func (a *amqpAdmin) Delete(t Topology) error {
	for _, queue := range t.Queues {
		if _, err := a.ch.QueueDelete(queue, false, false, false); err != nil {
			return fmt.Errorf("driver: delete %s: %w", queue, err)
		}
	}
	if t.Exchange == "" {
		return nil
	}
	if err := a.ch.ExchangeDelete(t.Exchange, false, false); err != nil {
		return fmt.Errorf("driver: delete %s: %w", t.Exchange, err)
	}
	return nil
}

// Close closes the connection.
func (a *amqpAdmin) Close() error { return a.conn.Close() }
