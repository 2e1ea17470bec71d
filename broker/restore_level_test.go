package broker_test

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

func TestRestoredFilterValuesWaitForTheFormatLevel(t *testing.T) {
	t.Parallel()
	from, _ := bt.StartBroker(t, func(c *broker.Config) { c.Stream, c.Groups = "127.0.0.1:0", 1 })
	bt.AwaitFormed(t, from)
	client := streamtest.Open(t, from.Addr("stream").String(), "guest", "guest")
	for id, value := range []string{"", "red"} {
		client.Call(proto.OK, proto.Create, "s"+value, streamtest.Words(""))
		client.Call(proto.OK, proto.DeclarePublisher, uint8(id), "", "s"+value)
		frame := proto.Append(proto.Begin(nil, proto.Publish, 2), uint8(id), 1, uint64(1), value, streamtest.Message("m"))
		client.Write(proto.End(frame, 0, 0))
		client.Expect(proto.PublishConfirm)
	}
	saved := bt.BackupOf(t, from, "")

	c := bt.NewCluster(t, 3, func(c *broker.Config) { c.Groups = 1 })
	c.Start("b1", "b2") // The level doesn't rise by itself while a broker is missing.
	to := c.Brokers["b1"]
	raiseTo := func(level uint64) {
		_, err := to.Metadata().Change(t.Context(), topology.AppendRaiseFormatLevel(nil, level))
		bt.Must(t, err)
	}
	raiseTo(chunks.ValuesLevel - 1)
	const reason = "the filter values of stream 'sred' in vhost '/' need release 0.5.0"
	if answer := bt.RestoreTo(t, to, "", saved, 409); !strings.Contains(answer, reason) {
		t.Errorf("got %s, want %q", answer, reason)
	}
	bt.Request(t, to, bt.Guest, "GET", "queues/%2f/sred", "", 404)
	bt.RestoreTo(t, to, "?vhost=/&queue=s", saved, 200)
	raiseTo(chunks.ValuesLevel)
	bt.RestoreTo(t, to, "?vhost=/&queue=sred", saved, 200)
}
