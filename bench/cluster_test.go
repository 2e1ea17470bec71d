package bench

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/bench/report"
)

func TestAGreetingNamesTheRealProductAndTheOtherBrokers(t *testing.T) {
	properties := amqp091.Table{"product": "RabbitMQ", "version": "3.13.7"}
	if got := greetingOf("amqp://a", properties).product; got != "RabbitMQ 3.13.7" {
		t.Errorf("the product is %q, want RabbitMQ 3.13.7", got)
	}
	properties["broker"], properties["mirrormq_version"] = "MirrorMQ", "0.8.0"
	properties["cluster_nodes"] = []any{"amqp://b:1", "amqps://b:2", "amqps://c:2"}
	g := greetingOf("amqps://u:p@a:2/v", properties)
	if want := []string{"amqps://u:p@b:2/v", "amqps://u:p@c:2/v"}; g.product != "MirrorMQ 0.8.0" || !slices.Equal(g.brokers, want) {
		t.Errorf("got %+v, want MirrorMQ 0.8.0 and the brokers %q", g, want)
	}
}

func TestASetupSaysOnlyWhatIsKnown(t *testing.T) {
	const (
		up      = `{"running": true}, `
		queue   = `{"members": ["b1", "b2", "b3"]}`
		cluster = `{"ack_quorum": "leader", "copies": 3, "brokers": [` + up + up + up + up + `{"state": "removed"}]}`
		reduced = `{"copies": 3, "brokers": [` + up + up + `{"name": "b3"}]}`
	)
	for _, c := range []struct{ product, queue, cluster, asked, want string }{
		{"MirrorMQ", queue, cluster, "", "4 brokers of MirrorMQ at a, 3 copies, ack quorum leader"},
		{"MirrorMQ", queue, cluster, "all", "4 brokers of MirrorMQ at a, 3 copies, ack quorum all"},
		{"MirrorMQ", `{"ack_quorum": "2"}`, cluster, "all", "4 brokers of MirrorMQ at a, 3 copies, ack quorum 2"},
		{"MirrorMQ", queue, reduced, "all", "3 brokers of MirrorMQ at a, b3 down, 3 copies, ack quorum all"},
		{"MirrorMQ", "", "", "all", "2 brokers of MirrorMQ at a, copies unknown, ack quorum all"},
		{"MirrorMQ", "", "", "", "2 brokers of MirrorMQ at a, copies unknown, ack quorum unknown"},
		{"RabbitMQ", queue, "", "all", "3 brokers of RabbitMQ at a, 3 copies, ack quorum unknown"},
	} {
		target := Target{URLs: []string{"amqp://a/v"}, setup: report.Setup{Product: c.product, Addresses: []string{"a"}, Brokers: 2}}
		target.api = func(_ context.Context, path string, v any) error {
			answer := map[string]string{"queues/v/q": c.queue, "cluster": c.cluster}[path]
			if answer == "" {
				return errors.New("refused")
			}
			return json.Unmarshal([]byte(answer), v)
		}
		if got := target.describe(t.Context(), "q", c.asked).Describe(); got != c.want+", client unknown" {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
