package mqtt

import (
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func willOn(topic string) string { return " will-qos=1 will-payload=gone will-topic=" + topic + " " }

func TestWills(t *testing.T) {
	c := startCluster(t)
	c.inEachVersion("broken", func(c *cluster, version uint64, id string) {
		watcher := c.at(1).clean().Subscribe(id + ":2")
		c.at(2).dial(version).Connect("will-qos=2 will-retain=1 clean=1" + willOn(id)).Socket.Close()
		watcher.Receive("payload=gone qos=2 retain=0")
		c.at(3).clean().Subscribe(id + ":1").Receive("payload=gone retain=1")
		c.at(1).expectOnly(watcher, id, "")
	})
	c.inEachVersion("quick reconnect", func(c *cluster, version uint64, id string) {
		watcher := c.at(1).clean().Subscribe(id + ":1")
		for i := range 9 {
			device := c.at(1 + i%3).dial(version).Connect("clean=1 client=" + id + willOn(id))
			device.Send("DISCONNECT")
			device.Socket.Close()
		}
		c.at(1).expectOnly(watcher, id, "")
	})
	c.run("takeover", func(_ *testing.T, c *cluster) {
		// The takeover ends a session without expiry, so the delay does not count.
		watcher := c.at(1).clean().Subscribe("taken:1")
		c.at(2).connect("client=taken will-delay=3600" + willOn("taken"))
		c.at(3).connect("client=taken").Publish("topic=taken qos=1 payload=back")
		c.at(1).expectOnly(watcher, "taken", "gone back")
	})
	c.run("asked for", func(_ *testing.T, c *cluster) {
		watcher := c.at(1).clean().Subscribe("asked:1")
		c.at(2).connect("clean=1 will-property=a:b will-content-type=text will-expiry=100" + willOn("asked")).Send("DISCONNECT reason=4")
		watcher.Receive("payload=gone property=a:b content-type=text !delay")
	})
	c.run("delayed", func(t *testing.T, c *cluster) {
		watcher := c.at(1).clean().Subscribe("delayed/#:1")
		c.at(2).connect(persistent + "returns will-delay=1" + willOn("delayed/returns")).Socket.Close()
		c.at(3).connect(persistent+"returns", "present=1")
		began := time.Now()
		c.at(2).connect(persistent + "leaves will-delay=1 will-retain=1" + willOn("delayed/leaves")).Socket.Close()
		watcher.Receive("topic=delayed/leaves")
		if time.Since(began) < 990*time.Millisecond {
			t.Errorf("the will came after %v, want at least 1 s", time.Since(began))
		}
		c.at(3).connect(persistent+"leaves", "present=1")
		c.at(1).expectOnly(watcher, "delayed", "")
	})
}

func TestSilenceEndsAConnectionAndPublishesItsWill(t *testing.T) {
	b := start(t)
	watcher, began := b.clean().Subscribe("w:1"), time.Now()
	b.connect("clean=1 keep-alive=1" + willOn("w")).ExpectClosed("0x8d")
	watcher.Receive("payload=gone")
	if time.Since(began) < 1500*time.Millisecond {
		t.Errorf("the connection ended after %v, want at least 1.5 s", time.Since(began))
	}
}

func TestAWillFollowsTheEndOfItsBroker(t *testing.T) {
	data := t.TempDir()
	b := start(t, in(data), func(c *broker.Config) { c.Fsync = "always" })
	b.connect(persistent + "watcher").Subscribe("w:1").Disconnect()
	b.connect("clean=1 will-qos=2" + willOn("w"))
	crashed := bt.CrashCopy(t, data)
	bt.StopBroker(t, b.Broker)
	for _, data := range []string{crashed, data} {
		b := startAnother(t, in(data))
		watcher := b.connect(persistent+"watcher", "present=1")
		watcher.Receive("payload=gone")
		b.expectOnly(watcher, "w", "")
	}
}

func TestDevicesOutliveAStoppedBrokerAndReachANewOne(t *testing.T) {
	t.Parallel()
	c := &cluster{Cluster: bt.StartFormedCluster(t, 3, listen), t: t}
	watcher, leaver := c.at(1).connect(persistent+"watcher").Subscribe("w:1"), c.at(3).clean().Subscribe("t:1")
	device := c.at(3).connect(persistent + "device" + willOn("w")).Subscribe("t:1")
	device.Publish("topic=kept qos=1 retain=1 payload=1")
	stopped := make(chan struct{})
	go func(b *broker.Broker) {
		defer close(stopped)
		bt.StopBroker(t, b)
	}(c.Brokers["b3"])
	defer func() { <-stopped }()
	device.ExpectClosed("0x8b")
	leaver.ExpectClosed("0x8b")
	<-stopped
	watcher.Receive("payload=gone")
	c.at(1).awaitQueues("mqtt-hub", 0)
	c.at(2).clean().Publish("topic=t qos=1 payload=missed")

	c.Start("b3")
	c.Join("b4")
	device = c.at(4).connect(persistent+"device", "present=1")
	c.at(3).expectOnly(device, "t", "missed")
	device.Subscribe("kept:1").Receive("payload=1 retain=1")
}

func TestARefusedWillIsCounted(t *testing.T) {
	b := start(t, settings("exchange=x"))
	b.amqp().DeclareExchange("x", "topic")
	device := b.connect("clean=1" + willOn("w"))
	b.request("DELETE", "exchanges/%2f/x", "")
	device.Socket.Close()
	b.awaitRefusedWill()
}

func TestAWillThatAFullQueueRefusesIsCounted(t *testing.T) {
	b := start(t)
	a := b.amqp()
	a.Declare("q", map[string]any{"x-max-length": 1, "x-overflow": "reject-publish"})
	a.Bind("q", "w", "amq.topic")
	device := b.connect("clean=1" + willOn("w"))
	device.Publish("topic=w qos=1 payload=fits")
	device.Socket.Close()
	b.awaitRefusedWill()
}

func (b served) awaitRefusedWill() {
	b.t.Helper()
	wait.For(b.t, "the metric to count the will", func() bool {
		_, metrics := bt.Fetch(b.t, bt.Guest, "GET", "http://"+b.HTTPAddr().String()+"/metrics", "")
		return strings.Contains(metrics, `{reason="will_refused"} 1`)
	})
}
