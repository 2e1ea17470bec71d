package management

import (
	"fmt"
	"testing"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// awaitAnswer waits until a query of gjson finds the wanted text at a path.
func awaitAnswer(t *testing.T, b *broker.Broker, path, query, want string) {
	t.Helper()
	wait.Until(t, path+" to have "+want, func() error {
		if _, answer := bt.Try(t, b, bt.Guest, "GET", path, ""); gjson.Get(answer, query).Raw != want {
			return fmt.Errorf("got %s", answer)
		}
		return nil
	})
}

func TestAnswersFollowTheStateOfOtherBrokers(t *testing.T) {
	t.Parallel()
	cluster := bt.StartFormedCluster(t, 3, func(c *broker.Config) { c.DefaultDeliveryLimit = 20 })
	bt.Request(t, cluster.Brokers["b1"], bt.Guest, "PUT", "queues/%2f/q",
		`{"durable":true,"arguments":{"x-queue-type":"quorum","x-single-active-consumer":true}}`, 201)
	leader := bt.Queue(t, cluster.Brokers["b1"], "q").Node
	others := cluster.Others(leader)
	asked := cluster.Brokers[others[0]]
	awaitAnswer(t, asked, "queues/%2f/q", "[delivery_limit,online.#]", "[20,3]")

	turnAt := func(name string) string { return `#(channel_details.node=="` + name + `").activity_status` }
	for _, name := range []string{others[1], others[0]} {
		bt.NewClient(t, cluster.Brokers[name]).Subscribe("q")
	}
	awaitAnswer(t, asked, "consumers", "["+turnAt(others[1])+","+turnAt(others[0])+"]", `["single_active","waiting"]`)
	awaitAnswer(t, asked, "auth/attempts/"+others[1], `#(protocol=="amqp091").auth_attempts_failed`, "0")
	bt.Request(t, asked, bt.Guest, "GET", "auth/attempts/nobody", "", 404)

	bt.Request(t, cluster.Brokers[others[1]], bt.Guest, "PUT", "broker/settings", `{"clients":"stopped"}`, 204)
	awaitAnswer(t, asked, "nodes", "#(being_drained==true)#.name", `["`+others[1]+`"]`)
	awaitAnswer(t, asked, "consumers", turnAt(others[0]), `"single_active"`)

	cluster.Stop(others[1])
	awaitAnswer(t, asked, "queues/%2f/q", "online.#", "2")
	awaitAnswer(t, asked, "queues/quorum/%2f/q/status", `#(Raft State=="noproc")#.Node Name`, `["`+others[1]+`"]`)
	awaitAnswer(t, asked, "queues/quorum/%2f/q/status", `#(Membership=="voter")#|#`, "2")
}
