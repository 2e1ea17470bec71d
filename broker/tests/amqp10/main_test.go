// Package amqp10 tests AMQP 1.0 on whole brokers.
package amqp10

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"

	azure "github.com/Azure/go-amqp"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

func TestMain(m *testing.M) { os.Exit(bt.Run(m)) }

// client is a session of go-amqp. Its methods fail the test on any error.
type client struct {
	*azure.Session
	t *testing.T
}

// start starts a broker with the queue "q", for a parallel test.
func start(t *testing.T, change ...func(*broker.Config)) (*broker.Broker, bt.Client, client) {
	t.Helper()
	t.Parallel()
	b, _ := bt.StartBroker(t, change...)
	old := bt.NewClient(t, b)
	old.Declare("q", nil)
	return b, old, connect(t, b, azure.ConnOptions{})
}

func connect(t *testing.T, b *broker.Broker, options azure.ConnOptions) client {
	t.Helper()
	if options.SASLType == nil {
		options.SASLType = azure.SASLTypeAnonymous()
	}
	c := client{t: t}
	conn := bt.ValueOf[*azure.Conn](t)(azure.Dial(c.context(), "amqp://"+b.AMQPAddr().String(), &options))
	t.Cleanup(func() { conn.Close() })
	c.Session = bt.ValueOf[*azure.Session](t)(conn.NewSession(c.context(), nil))
	return c
}

func (c client) context() context.Context {
	ctx, cancel := context.WithTimeout(c.t.Context(), bt.Timeout)
	c.t.Cleanup(cancel)
	return ctx
}

func (c client) sender(target string) *azure.Sender {
	c.t.Helper()
	return bt.ValueOf[*azure.Sender](c.t)(c.NewSender(c.context(), target, nil))
}

func (c client) receiver(source string, options azure.ReceiverOptions) *azure.Receiver {
	c.t.Helper()
	return bt.ValueOf[*azure.Receiver](c.t)(c.NewReceiver(c.context(), source, &options))
}

// outcome sends a message, and returns the broker's answer.
func (c client) outcome(s *azure.Sender, m *azure.Message) azure.DeliveryState {
	c.t.Helper()
	receipt := bt.ValueOf[azure.SendReceipt](c.t)(s.SendWithReceipt(c.context(), m, nil))
	return bt.ValueOf[azure.DeliveryState](c.t)(receipt.Wait(c.context()))
}

// sendRange sends the numbers first…last, and waits until all are accepted.
func (c client) sendRange(s *azure.Sender, first, last int) {
	c.t.Helper()
	ctx := c.context()
	var receipts []azure.SendReceipt
	for i := first; i <= last; i++ {
		receipts = append(receipts, bt.ValueOf[azure.SendReceipt](c.t)(s.SendWithReceipt(ctx, azure.NewMessage(fmt.Append(nil, i)), nil)))
	}
	for _, r := range receipts {
		state, err := r.Wait(ctx)
		if _, accepted := state.(*azure.StateAccepted); !accepted {
			c.t.Fatalf("got %v and %v, want accepted", state, err)
		}
	}
}

func (c client) next(r *azure.Receiver) *azure.Message {
	c.t.Helper()
	return bt.ValueOf[*azure.Message](c.t)(r.Receive(c.context(), nil))
}

// expectRange receives and accepts the numbers first…last.
func (c client) expectRange(r *azure.Receiver, first, last int) {
	c.t.Helper()
	for i := first; i <= last; i++ {
		m := c.next(r)
		if string(m.GetData()) != fmt.Sprint(i) {
			c.t.Fatalf("got %q, want %d", m.GetData(), i)
		}
		bt.Must(c.t, r.AcceptMessage(c.context(), m))
	}
}

// send sends messages one by one, and waits for their outcomes.
func (c client) send(target string, messages ...*azure.Message) {
	c.t.Helper()
	s := c.sender(target)
	for _, m := range messages {
		bt.Must(c.t, s.Send(c.context(), m, nil))
	}
}

func (c client) expectBodies(r *azure.Receiver, bodies ...string) {
	c.t.Helper()
	for _, want := range bodies {
		if got := c.next(r).GetData(); string(got) != want {
			c.t.Fatalf("got %q, want %q", got, want)
		}
	}
}

// expectCondition checks an error of the broker, whatever it has ended.
func expectCondition(t *testing.T, err error, want azure.ErrCond) {
	t.Helper()
	if e, is := errors.AsType[*azure.Error](err); !is || e.Condition != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func message(body string) *azure.Message { return azure.NewMessage([]byte(body)) }
