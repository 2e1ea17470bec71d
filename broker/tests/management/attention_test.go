package management

import (
	"slices"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// The test waits for two rounds of sampling. The broker package tests redelivery loops, with injected times.
func TestAnotherBrokerSeesUnroutablePublishes(t *testing.T) {
	t.Parallel()
	cluster := bt.StartFormedCluster(t, 3)
	others := cluster.Others(cluster.PreferredLeader(1))
	c, asked := bt.NewClient(t, cluster.Brokers[others[0]]), cluster.Brokers[others[1]]
	var found []apitypes.Attention
	wait.For(t, "the publishes are reported, and the history has them", func() bool {
		c.Send("amq.direct", "typo", amqp091.Publishing{})
		found = bt.Get[[]apitypes.Attention](t, asked, "attention")
		// On a busy machine, a broker can count as sick too.
		found = slices.DeleteFunc(found, func(a apitypes.Attention) bool { return a.Reason == string(apitypes.Sick) })
		h := bt.Get[apitypes.History](t, asked, "history/%2f")
		return len(found) > 0 && slices.ContainsFunc(h.Unroutable, func(rate float64) bool { return rate > 0 })
	})
	if found[0].Reason != apitypes.ReasonUnroutable {
		t.Fatalf("the findings are %+v, want unroutable publishes", found)
	}
	if got := found[0].Cases[0]; *got.Exchange != "amq.direct" || *got.RoutingKey != "typo" || got.Channel.Node != others[0] {
		t.Errorf("the case has the exchange %q, the key %q and the broker %s, want amq.direct, typo and %s", *got.Exchange, *got.RoutingKey, got.Channel.Node, others[0])
	}
}
