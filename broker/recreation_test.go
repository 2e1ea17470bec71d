package broker_test

import (
	"bytes"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// A deletion that stops halfway leaves the queue in the registry, and the queue is recreated.
func TestARecreatedQueueRepeatsNoIdentity(t *testing.T) {
	t.Parallel()
	b := bt.StartIn(t, t.TempDir())
	bt.AwaitFormed(t, b)
	bt.NewClient(t, b).Declare("q", nil)
	firstIdentity := func() []byte {
		c := bt.NewClient(t, b)
		defer c.Close()
		c.PublishConfirmed("q", bt.Texts("m")...)
		deliveries, err := c.Consume("q", "", true, false, false, false, amqp091.Table{entry.IdentityKey: true})
		bt.Must(t, err)
		identity, _ := bt.Next(t, deliveries).Headers[entry.IdentityKey].([]byte)
		return identity
	}
	before, q := firstIdentity(), b.Metadata().Queue("/", "q")
	_, err := b.Gateways().Get(q.Group).SubmitAndWait(t.Context(), queue.AppendDelete(raftgroup.TakeOps(), q.ID, false))
	bt.Must(t, err)
	_, err = b.Metadata().Reconcile(t.Context(), b.Groups().Get(q.Group), nil)
	bt.Must(t, err)
	if after := firstIdentity(); len(before) == 0 || len(after) == 0 || bytes.Equal(before, after) {
		t.Errorf("the first messages have the identities %x and %x, want two different ones", before, after)
	}
}
