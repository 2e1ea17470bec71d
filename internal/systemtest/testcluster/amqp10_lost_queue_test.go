package testcluster

import (
	"context"
	"errors"
	"testing"

	azure "github.com/Azure/go-amqp"

	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// rhea and Moleculer attach their receivers once for each connection. So a receiver that loses its queue with another
// broker must lose its connection, and the attach that follows a broker's failure must succeed.
func TestAReceiverOfAMQP10RecoversFromTheLossOfItsQueue(t *testing.T) {
	restarted := Fault{Name: "restarted at once", Strike: func(ctx context.Context, c *Cluster, b *Broker) error {
		c.Kill(b)
		return c.Restart(ctx, b)
	}}
	for _, fault := range []Fault{Killed, Stopped, restarted} {
		t.Run(fault.Name, func(t *testing.T) {
			t.Parallel()
			config := oneGroup(directory(t), 3)
			config.Direct = true // Behind a wire, a killed broker is only silent.
			r := startConfig(t, config)
			ctx, cancel := context.WithTimeout(r.ctx, wait.Patience)
			defer cancel()
			connect := func(b *Broker) *azure.Session {
				connection, err := azure.Dial(ctx, b.URL(), nil)
				r.must(err)
				t.Cleanup(func() { connection.Close() })
				session, err := connection.NewSession(ctx, nil)
				r.must(err)
				return session
			}
			victim, other := r.cluster.Brokers[0], r.cluster.Brokers[1]
			for _, queue := range []string{"received", "attached"} {
				_, err := connect(victim).NewSender(ctx, queue, nil) // This declares the queue in the victim's memory.
				r.must(err)
			}
			early, err := connect(other).NewReceiver(ctx, "received", nil)
			r.must(err)
			session := connect(other)

			r.must(fault.Strike(ctx, r.cluster, victim))
			late, err := session.NewReceiver(ctx, "attached", nil) // After a kill, the old queue lasts for 2 s.
			r.must(err)
			sender, err := session.NewSender(ctx, "attached", nil)
			r.must(err)
			r.must(sender.Send(ctx, azure.NewMessage([]byte("new")), nil))
			_, err = late.Receive(ctx, nil)
			r.must(err)

			_, err = early.Receive(ctx, nil)
			closed, is := errors.AsType[*azure.ConnError](err)
			if !is || closed.RemoteErr == nil || closed.RemoteErr.Condition != azure.ErrCondConnectionForced {
				t.Errorf("the earlier receiver got %v, want its connection closed with connection:forced", err)
			}
		})
	}
}
