package broker

import (
	"errors"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// Vhost and user limits apply to the whole cluster: connections and channels of all brokers count.
func TestLimitsCountWhatIsAtAllBrokers(t *testing.T) {
	c := startCluster(t, 3)
	c.leader(1)
	limit := func(of topology.LimitOf, name string, most int64) {
		t.Helper()
		results, err := c.brokers["b1"].metadata.Change(t.Context(), topology.AppendPutLimit(raftgroup.TakeOps(), of, name, most))
		if err != nil || len(results) > 0 && results[0].Code != topology.OK {
			t.Fatalf("the topology change returned %v, %v; want OK", results, err)
		}
	}
	// enters reports whether a broker accepts one more connection.
	enters := func(broker string) bool {
		t.Helper()
		conn, err := amqp091.Dial("amqp://guest:guest@" + c.address(broker) + "/")
		var refusal *amqp091.Error
		switch {
		case err == nil:
			if err := conn.Close(); err != nil {
				t.Error(err)
			}
			return true
		case !errors.As(err, &refusal) || refusal.Code != 530 || !strings.Contains(refusal.Reason, "limit (2) is reached"):
			t.Fatal(err)
		}
		return false
	}
	first, second := dial(t, c.address("b1")), dial(t, c.address("b2"))
	for _, of := range []topology.LimitOf{{Name: "/"}, {User: true, Name: "guest"}} {
		limit(of, topology.MaxConnections, 2)
		c.eventually("both connections count at b3", func() bool { return !enters("b3") })
		limit(of, topology.MaxConnections, -1)
		c.eventually("no limit at b3", func() bool { return enters("b3") })
	}

	limit(topology.LimitOf{User: true, Name: "guest"}, topology.MaxChannels, 2)
	kept := openChannel(t, first)
	openChannel(t, first)
	c.eventually("the channels count at b2", func() bool {
		ch, err := second.Channel()
		if err == nil {
			err = ch.Close()
		}
		return err != nil
	})
	if err := kept.Close(); err != nil {
		t.Fatal(err)
	}
	c.eventually("a channel less", func() bool {
		_, err := dial(t, c.address("b2")).Channel()
		return err == nil
	})

	limit(topology.LimitOf{Name: "/"}, topology.MaxConnections, 2)
	c.stop("b1") // Its connections don't count any more.
	c.eventually("room at b3", func() bool { return enters("b3") })
}
