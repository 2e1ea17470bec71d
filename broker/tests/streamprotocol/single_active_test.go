package streamprotocol

import (
	"net"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	st "github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

const single = "single-active-consumer=true name=n"

func TestOneConsumerOfEachNameIsActive(t *testing.T) {
	b := start(t)
	p, a, waiting, other := b.publisher(), b.login("guest"), b.login("guest"), b.login("guest")
	p.Call(proto.PreconditionFailed, proto.Subscribe, one, "s", first, uint16(1), st.Words("single-active-consumer=true"))
	p.Publish(one, 0, "a")
	a.Subscribe(one, "s", first, single)
	answer := a.ExpectUpdate(one, true)
	a.ExpectSilence("s")
	answer(proto.Offset{Kind: proto.AsSubscribed})
	a.ExpectChunk(one, "0:a")
	other.Subscribe(one, "s", first, single+"2")
	other.ExpectUpdate(one, true)

	waiting.Call(proto.OK, proto.Subscribe, one, "s", first, uint16(0), st.Words(single))
	waiting.Send(proto.Credit, one, uint16(1)) // See rabbitmq/rabbitmq-server 7638.
	p.Publish(one, 0, "b")
	waiting.ExpectSilence("s")
	a.Socket.Close()
	waiting.ExpectUpdate(one, true)(st.At(1))
	waiting.ExpectChunk(one, "1:b")
}

func TestConsumersSharePartitionsAcrossBrokersAndLeaders(t *testing.T) {
	t.Parallel()
	cluster := bt.StartFormedCluster(t, 3, listen)
	leader := cluster.PreferredLeader(bt.FirstGroup)
	mirrors := cluster.Others(leader)
	login := func(name string) *st.Client { return served{cluster.Brokers[name], t}.login("guest") }
	a, b, partitions := login(mirrors[0]), login(mirrors[1]), []string{"p0", "p1"}
	a.Call(proto.OK, proto.CreateSuperStream, "super", partitions, partitions, none)
	expectBrokers(cluster, a, "p1", leader, mirrors...)
	a.Call(proto.OK, proto.DeclarePublisher, one, "", "p1")
	for i, name := range partitions {
		a.Subscribe(uint8(i), name, first, single+" super-stream=super")
		a.ExpectUpdate(uint8(i), true)(first)
	}
	a.Publish(one, 0, "a")
	a.ExpectChunk(1, "0:a")
	for i, name := range partitions {
		b.Subscribe(uint8(i), name, first, single+" super-stream=super")
	}
	stepDown := a.ExpectUpdate(1, false)
	cluster.Stop(leader)
	a.Publish(one, 0, "b")
	a.ExpectSilence("p1")
	b.ExpectSilence("p1")
	expectBrokers(cluster, b, "p1", cluster.Leader(bt.FirstGroup), cluster.Others(leader, cluster.Leader(bt.FirstGroup))...)

	a.Send(proto.StoreOffset, "n", "p1", uint64(0))
	stepDown(next)
	answer := b.ExpectUpdate(1, true)
	expectFields(t, b.Call(proto.OK, proto.QueryOffset, "n", "p1"), uint64(0))
	answer(st.At(1))
	b.ExpectChunk(1, "1:b")

	b.Call(proto.OK, proto.Unsubscribe, uint8(1))
	a.ExpectUpdate(1, true)(st.At(1))
	a.ExpectChunk(1, "1:b")
	b.ExpectSilence("p0")
}

// expectBrokers waits until the metadata of a stream names the given brokers.
func expectBrokers(cluster *bt.Cluster, c *st.Client, stream, leader string, mirrors ...string) {
	c.T.Helper()
	places := map[string]uint16{}
	want := proto.Append(nil, uint32(7), len(cluster.Running()))
	for i, name := range cluster.Running() {
		places[name], want = uint16(i), proto.Append(want, uint16(i), "127.0.0.1", uint32(cluster.Brokers[name].Addr("stream").(*net.TCPAddr).Port))
	}
	want = proto.Append(want, 2, "missing", proto.NoStream, ^uint16(0), 0, stream, proto.OK, places[leader], len(mirrors))
	for _, name := range mirrors {
		want = proto.Append(want, places[name])
	}
	cluster.Eventually("the metadata to name the running brokers", func() bool {
		c.Send(proto.Metadata, uint32(7), []string{"missing", stream})
		return string(c.Expect(proto.Metadata|proto.Response).Fields) == string(want)
	})
}
