package stomp

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/stomptest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestHeartbeats(t *testing.T) {
	b := start(t)
	silent, alive := b.dial(), b.dialWeb(nil).Login("heart-beat:1000,1000")
	silent.Send("CONNECT accept-version:1.2 heart-beat:1,0")
	silent.Expect("CONNECTED heart-beat:0,1000")
	for began := time.Now(); time.Since(began) < 3*time.Second; {
		if f, err := alive.Read(); f.Command != "HEARTBEAT" {
			t.Fatalf("got %v and the error %v, want a heartbeat", f, err)
		}
		bt.Must(t, alive.Write("\n"))
	}
	silent.ExpectEnd()
	alive.ExpectSilence()
}

func TestAnAlarmBlocksOnlySenders(t *testing.T) {
	for limit, bytes := range map[string][2]int64{"memory_limit": {1, 1 << 50}, "disk_free_limit": {1 << 60, 1}} {
		t.Run(limit, func(t *testing.T) {
			b := start(t)
			fill(b.login(), "before")
			b.put("broker/settings", fmt.Sprintf(`{%q:{"bytes":%d}}`, limit, bytes[0]))
			senders := b.both()
			for _, c := range senders {
				c.Send("SEND destination:/queue/q receipt:r", "waits")
				b.awaitBlocked(c)
			}
			for _, c := range b.both() {
				bt.Must(t, c.Write(stomptest.Text("SEND destination:/queue/q", "leaves")+stomptest.Text("DISCONNECT")))
				b.awaitBlocked(c)
				c.Socket.Close()
			}
			consumer := b.login()
			consumer.Do("SUBSCRIBE id:s destination:/queue/q ack:client")
			consumer.Do("ACK" + idOf(consumer.Expect("MESSAGE", "before")))
			consumer.Do("DISCONNECT")
			b.awaitMessages("q", 0, 0)
			b.put("broker/settings", fmt.Sprintf(`{%q:{"bytes":%d}}`, limit, bytes[1]))
			for _, c := range senders {
				c.Expect("RECEIPT receipt-id:r")
			}
			b.awaitMessages("q", 4, 0)
		})
	}
}

func TestOnlyASendDuringAnAlarmBlocks(t *testing.T) {
	b := start(t)
	c := b.login()
	fill(c, "before")
	c.Do("BEGIN transaction:t")
	c.Send("SEND destination:/queue/q transaction:t", "held")
	c.Do("BEGIN transaction:acks")
	b.put("broker/settings", fmt.Sprintf(`{"disk_free_limit":{"bytes":%d}}`, int64(1<<60)))
	c.Do("SUBSCRIBE id:s destination:/queue/q ack:client")
	c.Do("ACK transaction:acks" + idOf(c.Expect("MESSAGE", "before")))
	c.Do("COMMIT transaction:acks")
	c.Send("COMMIT transaction:t")
	b.awaitBlocked(c)
	b.awaitMessages("q", 0, 0)
	b.put("broker/settings", `{"disk_free_limit":{"bytes":1}}`)
	c.Expect("MESSAGE", "held")
}

func (b served) awaitBlocked(c *stomptest.Client) {
	b.t.Helper()
	wait.For(b.t, "the client to be blocked", func() bool {
		return slices.ContainsFunc(b.connections(), func(d apitypes.Connection) bool {
			return d.State == "blocked" && strings.HasPrefix(d.Name, c.Socket.LocalAddr().String()+" ")
		})
	})
}

// A client that leaves during an alarm must not keep its subscription's messages until the alarm ends.
func TestABlockedClientThatLeavesFreesItsMessages(t *testing.T) {
	b := start(t)
	c := b.login()
	fill(c, "held")
	c.Do("SUBSCRIBE id:s destination:/queue/q ack:client")
	c.Expect("MESSAGE")
	b.put("broker/settings", `{"memory_limit":{"bytes":1}}`)
	c.Send("SEND destination:/queue/q content-length:70000", strings.Repeat("x", 70_000))
	c.Send("SEND destination:/queue/new", "late")
	c.Socket.Close()
	b.awaitMessages("q", 1, 0)
	b.put("broker/settings", `{"memory_limit":{"of_memory":1}}`)
	b.awaitMessages("q", 2, 0)
	b.awaitQueues(2)
	b.awaitMessages("new", 1, 0)
}

// All clients together may hold a quarter of the first memory limit: 4 MiB here.
func TestHeldMemoryIsBoundedAndReturned(t *testing.T) {
	b := start(t, func(c *broker.Config) { c.MemoryLimit, c.MaxMessageSize = 16<<20, 1<<20 })
	b.put("broker/settings", `{"memory_limit":{"of_memory":1}}`)
	c, body := b.login(), strings.Repeat("x", 600_000)
	receipts := strings.Repeat(stomptest.Text("SEND destination:/topic/t transaction:t receipt:"+body[:255]), 2000)
	for range 8 {
		c.Send("BEGIN transaction:t")
		c.Send("SEND destination:/queue/q transaction:t", body)
		bt.Must(t, c.Write(receipts))
		c.Do("ABORT transaction:t")

		leaver := b.login() // Its reservation must end, or later bodies would wait forever.
		leaver.Send("SEND destination:/queue/q content-length:1000000", body)
		leaver.Socket.Close()
	}
	c.Send("BEGIN transaction:t")
	bt.Must(t, c.Write(strings.Repeat(receipts, 6)))
	expectFatal(c, "the limit for all connections")

	unfinished := b.both()
	for _, c := range unfinished {
		bt.Must(t, c.Write("SEND\n\n"+strings.Repeat(body, 4)))
	}
	wait.For(t, "a client with an unfinished frame to be closed", func() bool { return len(b.connections()) < 2 })
}

func TestClientsLearnWhyTheBrokerClosesThem(t *testing.T) {
	b := start(t)
	c := b.login()
	bt.Request(t, b.Broker, bt.Guest, "DELETE", "connections/"+url.PathEscape(b.connections()[0].Name), "", 204)
	expectFatal(c, "connection_forced")

	clients := b.both()
	b.put("broker/settings", `{"clients":"stopped"}`)
	for _, c := range clients {
		expectFatal(c, "shutdown")
	}
	b.put("broker/settings", `{"clients":"served"}`)

	clients = b.both()
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		bt.StopBroker(t, b.Broker)
	}()
	defer func() { <-stopped }()
	for _, c := range clients {
		expectFatal(c, "connection_forced")
	}
}

// The sender of a message without a receipt would never learn of its loss.
func TestAMessageThatCrossesTheErrorIsStored(t *testing.T) {
	b := start(t)
	for i, receipt := range []string{"", " receipt:r"} {
		c := b.login()
		frame := stomptest.Text("SEND destination:/queue/q content-length:100000"+receipt, strings.Repeat("x", 100_000))
		bt.Must(t, c.Write(stomptest.Text("SEND destination:/queue/q")+frame[:1000]))
		b.awaitMessages("q", 1+3*i, 0)
		bt.Request(t, b.Broker, bt.Guest, "DELETE", "connections/username/guest", "", 204)
		c.ExpectError("connection_forced")
		bt.Must(t, c.Write(frame[1000:]+stomptest.Text("SEND destination:/queue/q")))
		c.ExpectEnd()
		b.awaitMessages("q", 3+2*i, 0)
	}
}

func TestClientsOutliveTheLeaderAndReceiptsNeedAMajority(t *testing.T) {
	t.Parallel()
	cluster := bt.StartCluster(t, 3, listen, bt.KeepingClients)
	leader := cluster.PreferredLeader(bt.FirstGroup)
	mirrors := cluster.Others(leader)
	b := served{cluster.Brokers[mirrors[0]], t}
	sender, consumer, leaver, committer := b.login(), b.login(), b.login(), b.login()
	fill(sender, "1")
	consumer.Do("SUBSCRIBE id:s destination:/queue/q ack:client prefetch-count:1")
	first := consumer.Expect("MESSAGE", "1")

	cluster.Stop(leader)
	fill(sender, "2")
	consumer.Send("ACK" + idOf(first))
	second := consumer.Expect("MESSAGE redelivered:false", "2")

	cluster.Stop(mirrors[1])
	sender.Send("SEND destination:/queue/q receipt:r", "3")
	sender.ExpectSilence()
	consumer.Send("ACK receipt:r" + idOf(second))
	leaver.Send("SEND destination:/queue/q", "4")
	leaver.Send("DISCONNECT receipt:r")
	committer.Send("BEGIN transaction:t")
	committer.Send("SEND destination:/queue/q transaction:t", "5")
	committer.Send("COMMIT transaction:t receipt:r")
	waiting := []*stomptest.Client{sender, leaver, committer, consumer}
	for _, c := range waiting {
		c.Socket.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
		if n, _ := c.Socket.Read(make([]byte, 1)); n > 0 {
			t.Fatal(bt.BrokenPromise + "a client got an answer without a majority")
		}
	}
	cluster.Start(leader)
	for _, c := range waiting[:3] {
		c.Expect("RECEIPT receipt-id:r")
	}
	b.awaitMessages("q", 2, 1)
}

func TestAMessageWithoutAMajorityGetsAnErrorInTheEnd(t *testing.T) {
	t.Parallel()
	cluster := bt.StartCluster(t, 3, listen, bt.KeepingClients, func(c *broker.Config) { c.PublishTimeout = time.Second })
	leader := cluster.PreferredLeader(bt.FirstGroup)
	c := served{cluster.Brokers[leader], t}.login()
	c.Do("SUBSCRIBE id:s destination:/queue/q")
	cluster.Stop(cluster.Others(leader)...)
	c.Send("SEND destination:/queue/q receipt:r")
	c.Send("DISCONNECT receipt:bye")
	c.Expect("ERROR receipt-id:r")
	c.Expect("ERROR receipt-id:bye")
}
