package streamprotocol

import (
	"maps"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
	st "github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// wired is a cluster of three brokers. The links of b3 pass proxies, so that a test can cut it off.
type wired struct {
	*bt.Cluster
	t     *testing.T
	wires []*proxy.Proxy
}

func startWired(t *testing.T, leader string) *wired {
	t.Helper()
	t.Parallel()
	c := &wired{Cluster: bt.NewCluster(t, 3, listen, bt.KeepingClients), t: t}
	for name, config := range c.Configs {
		config.Cluster = maps.Clone(config.Cluster)
		for peer, address := range config.Cluster {
			if (name == "b3") != (peer == "b3") {
				wire := proxy.Start(t, address)
				c.wires, config.Cluster[peer] = append(c.wires, wire), wire.Address()
			}
		}
		c.Configs[name] = config
	}
	t.Cleanup(func() { // The brokers must stop before their proxies.
		c.Isolated = map[string]bool{"b1": true, "b2": true, "b3": true}
		c.Stop(c.Running()...)
	})
	c.Start(c.Names...)
	for _, b := range c.Brokers {
		bt.AwaitFormed(t, b)
	}
	c.PreferredLeader(bt.FirstGroup)
	c.Transfer(bt.FirstGroup, leader)
	return c
}

func (c *wired) at(name string) served { return served{c.Brokers[name], c.t} }

// cut returns when b3 has noticed that it is alone.
func (c *wired) cut() {
	c.t.Helper()
	for _, wire := range c.wires {
		wire.Break()
	}
	c.awaitReadiness(503)
}

func (c *wired) heal() {
	c.t.Helper()
	for _, wire := range c.wires {
		wire.Heal()
	}
	c.awaitReadiness(200)
}

func (c *wired) awaitReadiness(want int) {
	c.t.Helper()
	c.Eventually("the readiness of b3 to change", func() bool {
		code, _ := bt.Fetch(c.t, bt.Guest, "GET", "http://"+c.Brokers["b3"].HTTPAddr().String()+"/readyz", "")
		return code == want
	})
}

func TestAPartitionedBrokerPromisesNothing(t *testing.T) {
	cluster := startWired(t, "b1")
	admin := cluster.at("b1").publisher()
	admin.Call(proto.OK, proto.CreateSuperStream, "super", []string{"p0"}, []string{"0"}, none)
	admin.Call(proto.OK, proto.DeclarePublisher, two, "p", "s")
	admin.Publish(two, 60, "a")
	admin.Send(proto.StoreOffset, "n", "s", uint64(5))
	c := cluster.at("b3").login("guest")
	expectFields(t, c.Call(proto.OK, proto.Partitions, "super"), []string{"p0"})
	cluster.cut()

	for _, key := range []proto.Key{proto.QuerySequence, proto.QueryOffset} {
		for _, stream := range []string{"s", "new"} {
			asking := cluster.at("b3").login("guest")
			asking.Send(key, uint32(1), "p", stream)
			asking.ExpectEnd()
		}
	}
	for _, stream := range []string{"s", "new"} {
		c.Call(proto.StreamUnavailable, proto.DeclarePublisher, one, "p", stream)
		c.Call(proto.StreamUnavailable, proto.DeclarePublisher, one, "", stream)
		c.Call(proto.StreamUnavailable, proto.Subscribe, one, stream, first, uint16(1))
		c.Call(proto.StreamUnavailable, proto.Subscribe, one, stream, next, uint16(1))
		c.Call(proto.StreamUnavailable, proto.Stats, stream)
	}
	c.Call(proto.StreamUnavailable, proto.Create, "s", none)
	c.Call(proto.StreamUnavailable, proto.Partitions, "super")
	c.Call(proto.StreamUnavailable, proto.Route, "1", "super")
	c.Send(proto.Metadata, uint32(1), []string{"s", "new"})
	want := proto.Append(nil, "s", proto.OK, ^uint16(0), 0, "new", proto.StreamUnavailable, ^uint16(0), 0)
	if got := c.Expect(proto.Metadata | proto.Response).Fields; !strings.HasSuffix(string(got), string(want)) {
		t.Errorf("got the metadata %q, want no leader and no missing stream", got)
	}

	cluster.heal()
	c.Call(proto.OK, proto.DeclarePublisher, one, "p", "s")
	expectFields(t, c.Call(proto.OK, proto.QuerySequence, "p", "s"), uint64(60))
}

func TestAStreamWithoutALeaderHoldsUpNoOtherRequest(t *testing.T) {
	cluster := startWired(t, "b1")
	c := cluster.at("b3").publisher()
	c.Subscribe(one, "s", first, "")
	cluster.cut()
	noticed := time.Now()
	c.Send(proto.Subscribe, uint32(1), two, "s", first, uint16(1))
	c.Call(proto.OK, proto.Unsubscribe, one)
	c.Call(proto.OK, proto.SASLHandshake)
	if c.HasArrived(proto.Subscribe|proto.Response) && time.Since(noticed) > time.Second { // A quick refusal holds up nothing.
		t.Error("later requests have waited for the subscription, want them to overtake it")
	}
	c.Call(proto.NoSubscription, proto.Unsubscribe, two)
	if !c.HasArrived(proto.Subscribe | proto.Response) {
		t.Error("a request has overtaken its own subscription, want it to wait")
	}
	c.ExpectFields(proto.Subscribe|proto.Response, uint32(1), proto.StreamUnavailable)
}

func TestTheLateMessagesOfAReplacedProducerTakeNoIDs(t *testing.T) {
	cluster := startWired(t, "b1")
	former, successor := cluster.at("b3").publisher(), cluster.at("b1").login("guest")
	former.Call(proto.OK, proto.DeclarePublisher, two, "p", "s")
	former.Publish(two, 1, "a")
	cluster.cut()
	former.SendWords(two, 2, "late late late")

	successor.Call(proto.OK, proto.DeclarePublisher, two, "p", "s")
	expectFields(t, successor.Call(proto.OK, proto.QuerySequence, "p", "s"), uint64(1))
	cluster.heal()
	cluster.at("b3").login("guest").Call(proto.OK, proto.Stats, "s") // The answer follows the late messages.
	successor.Publish(two, 2, "b")
	successor.Subscribe(one, "s", st.At(1), "")
	successor.ExpectChunk(one, "1:b")
	former.ExpectFields(proto.MetadataUpdate, proto.StreamUnavailable, "s")
	former.ExpectSilence("s")
}

func TestAPartitionedSingleActiveConsumerEndsBeforeItsSuccessorStarts(t *testing.T) {
	for _, leader := range []string{"b1", "b3"} {
		t.Run("the leader is "+leader, func(t *testing.T) {
			cluster := startWired(t, leader)
			successor, former, tracker := cluster.at("b2").publisher(), cluster.at("b3").login("guest"), cluster.at("b3").login("guest")
			successor.Publish(one, 0, "a")
			successor.Publish(one, 0, "b")
			former.Call(proto.OK, proto.Subscribe, one, "s", first, uint16(1), st.Words(single))
			former.ExpectUpdate(one, true)(first)
			former.ExpectChunk(one, "0:a")
			tracker.Call(proto.NoOffset, proto.QueryOffset, "n", "s") // The Java client stores over a second connection.
			successor.Subscribe(one, "s", first, single)

			cluster.cut()
			former.Send(proto.Credit, one, uint16(1))
			former.Send(proto.StoreOffset, "n", "s", uint64(81))
			tracker.Send(proto.StoreOffset, "n", "s", uint64(82))
			successor.ExpectUpdate(one, true)(next)
			successor.Send(proto.StoreOffset, "n", "s", uint64(185))
			expectFields(t, successor.Call(proto.OK, proto.QueryOffset, "n", "s"), uint64(185))
			former.ExpectFields(proto.MetadataUpdate, proto.StreamUnavailable, "s")

			cluster.heal()
			former.Send(proto.StoreOffset, "n", "s", uint64(200))
			former.Subscribe(one, "s", first, single)
			former.ExpectSilence("s")
			successor.ExpectSilence("s")
			expectFields(t, tracker.Call(proto.OK, proto.QueryOffset, "n", "s"), uint64(185))
		})
	}
}

func TestTheReadersOfAPartitionedBrokerAreTold(t *testing.T) {
	cluster := startWired(t, "b1")
	c := cluster.at("b3").publisher()
	c.Subscribe(one, "s", first, "")
	consume := func() (chan *amqp091.Error, error) {
		connection := bt.Dial(t, cluster.Address("b3"))
		closed, ch := connection.NotifyClose(make(chan *amqp091.Error, 1)), bt.OpenChannel(t, connection)
		bt.Must(t, ch.Qos(1, 0, false))
		_, err := ch.Consume("s", "", false, false, false, false, amqp091.Table{"x-stream-offset": "first"})
		return closed, err
	}
	closed, err := consume()
	bt.Must(t, err)
	link, err := amqp091.DialConfig("amqp://"+cluster.Address("b3"), amqp091.Config{Properties: amqp091.Table{entry.LinkProperty: true}})
	bt.Must(t, err)
	defer link.Close()
	ofLink := bt.OpenChannel(t, link)
	bt.Must(t, ofLink.Qos(1, 0, false))
	_, err = ofLink.Consume("s", "", false, false, false, false, nil)
	bt.Must(t, err)
	owner := bt.OpenChannel(t, bt.Dial(t, cluster.Address("b3")))
	cancelled := owner.NotifyCancel(make(chan string, 1))
	_, err = owner.QueueDeclare("own", false, false, true, false, nil)
	bt.Must(t, err)
	bt.Must(t, owner.Qos(1, 0, false))
	_, err = owner.Consume("s", "", false, false, false, false, nil)
	bt.Must(t, err)
	cluster.cut()
	c.ExpectFields(proto.MetadataUpdate, proto.StreamUnavailable, "s")
	wait.For(t, "the AMQP reader's connection to close", func() bool { return len(closed) > 0 })
	if e := <-closed; e.Code != amqp091.ConnectionForced || !strings.Contains(e.Reason, "try another broker") {
		t.Errorf("the AMQP reader got %v, want 320 and the advice to try another broker", e)
	}
	if _, err := consume(); err == nil || !strings.Contains(err.Error(), "try another broker") {
		t.Errorf("a new AMQP reader got %v, want the advice to try another broker", err)
	}
	if err := ofLink.Qos(2, 0, false); err != nil {
		t.Errorf("a shovel's connection got %v, want it to wait, since it would begin at its first offset again", err)
	}
	wait.For(t, "the owner of an exclusive queue to get only a cancel", func() bool { return len(cancelled) > 0 })
	c.Call(proto.OK, proto.Unsubscribe, one)
}
