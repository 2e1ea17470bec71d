package broker_test

import (
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

func TestChangesOfStreamsAndDevicesWaitForTheFormatLevel(t *testing.T) {
	bt.Long(t)
	t.Parallel()
	cluster := bt.NewCluster(t, 3, func(c *broker.Config) { c.Groups = 1 })
	cluster.Start("b1", "b2") // The level doesn't rise by itself while a broker is missing.
	b := cluster.Brokers["b1"]
	raiseTo := func(level uint64) {
		_, err := b.Metadata().Change(t.Context(), topology.AppendRaiseFormatLevel(nil, level))
		bt.Must(t, err)
	}
	readNamed := func() error {
		c := bt.NewClient(t, b)
		bt.Must(t, c.Qos(1, 0, false))
		_, err := c.Consume("s", "", false, false, false, false, amqp091.Table{"x-stream-reader": "n", "x-stream-marks": true})
		return err
	}
	changes := []struct{ method, path, body string }{
		{"PUT", "queues/%2f/s/offsets?name=n", `{"offset":-1}`},
		{"DELETE", "queues/%2f/s/offsets?name=n", ""},
		{"POST", "queues/%2f/s/cut?dry-run=true", `{"offset":0}`},
		{"POST", "queues/%2f/s/cut", `{"offset":0}`},
		{"POST", "mqtt/deletion/retained/%2f", `{"targets":[{"name":"t"}]}`},
	}

	raiseTo(topology.StreamOffsetsLevel - 1)
	bt.NewClient(t, b).Declare("s", amqp091.Table{"x-queue-type": "stream"})
	for _, c := range changes {
		bt.ExpectAnswer(t, b, bt.Guest, c.method, c.path, c.body, 409, "release 0.5.0")
	}
	if err := readNamed(); err == nil || !strings.Contains(err.Error(), "release 0.5.0") {
		t.Errorf("a named reader got %v, want a refusal that names the release", err)
	}

	raiseTo(topology.StreamOffsetsLevel)
	for _, c := range changes {
		bt.Request(t, b, bt.Guest, c.method, c.path, c.body, 200, 201, 204)
	}
	bt.Must(t, readNamed())
}
