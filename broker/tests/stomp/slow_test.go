package stomp

import (
	"net"
	"net/http"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func subscriberLimit(bytes int64) func(*broker.Config) {
	return func(c *broker.Config) { c.SubscriberLimit = bytes }
}

// publishNews publishes n messages of 100,000 bytes to the topic "news", and waits for each confirm.
func (b served) publishNews(n int) {
	b.t.Helper()
	old := b.amqp()
	for range n {
		if acked := old.PublishAll("amq.topic", "news", amqp091.Publishing{Body: make([]byte, 100_000)}); !acked[0] {
			b.t.Fatal("a publish is refused, want it to succeed beside a slow subscriber")
		}
	}
}

func (b served) expectMetrics(lines ...string) {
	b.t.Helper()
	_, metrics := bt.Fetch(b.t, bt.Guest, http.MethodGet, "http://"+b.HTTPAddr().String()+"/metrics", "")
	for _, line := range lines {
		if !strings.Contains(metrics, "\nmirrormq_"+line+"\n") {
			b.t.Errorf("the metrics lack %s", line)
		}
	}
}

func TestASubscriberThatNeverAcksIsToldAndDisconnected(t *testing.T) {
	b := start(t, subscriberLimit(1<<20))
	slow, other := b.login(), b.login()
	slow.Do("SUBSCRIBE id:s destination:/topic/news ack:client prefetch-count:1")
	other.Do("SUBSCRIBE id:s destination:/topic/news")
	for i := range 12 {
		b.publishNews(1)
		other.Expect("MESSAGE")
		if i == 0 {
			slow.Expect("MESSAGE")
		}
	}
	expectFatal(slow, "too slow")
	b.awaitQueues(1)
	b.expectMetrics("slow_subscribers_total 1", "slow_subscriber_messages_total 11")
}

func TestASubscriberThatNeverReadsIsDisconnected(t *testing.T) {
	b := start(t, subscriberLimit(1<<20))
	c := b.login()
	bt.Must(t, c.Socket.(*net.TCPConn).SetReadBuffer(64<<10))
	c.Do("SUBSCRIBE id:s destination:/exchange/amq.topic/news")
	b.publishNews(200) // This is far more than the sockets' buffers hold.
	b.awaitQueues(0)
	wait.For(t, "only the publisher's connection to remain", func() bool { return len(b.connections()) == 1 })
	b.expectMetrics("slow_subscribers_total 1")
}

func TestSomeSubscriptionsHaveNoBound(t *testing.T) {
	for name, c := range map[string]struct {
		limit   int64
		headers string
	}{
		"durable":          {1 << 20, "durable:true auto-delete:false"},
		"a length limit":   {1 << 20, "x-max-length:100"},
		"a limit in bytes": {1 << 20, "x-max-length-bytes:100000000"},
		"turned off":       {-1, "durable:false"},
	} {
		t.Run(name, func(t *testing.T) {
			b := start(t, subscriberLimit(c.limit))
			s := b.login()
			s.Do("SUBSCRIBE id:s destination:/topic/news ack:client " + c.headers)
			b.publishNews(20)
			for range 20 {
				s.Expect("MESSAGE")
			}
			b.expectMetrics("slow_subscribers_total 0")
		})
	}
}

func TestTheSubscriptionsOfAConnectionShareItsBound(t *testing.T) {
	b := start(t, subscriberLimit(1<<20))
	greedy, modest := b.login(), b.login()
	const subscribe = "SUBSCRIBE destination:/topic/news ack:client prefetch-count:1 id:"
	modest.Do(subscribe + "a")
	for _, id := range []string{"a", "b", "c"} {
		greedy.Do(subscribe + id)
	}
	b.publishNews(3)
	for range 3 {
		greedy.Expect("MESSAGE")
	}
	b.expectMetrics("slow_subscribers_total 0")
	b.publishNews(1)
	expectFatal(greedy, "too slow")
	b.awaitQueues(1)
	b.expectMetrics("slow_subscribers_total 1", "slow_subscriber_messages_total 12")
}

func TestASubscriberKeepsAllMessagesOfABurst(t *testing.T) {
	b := start(t)
	s := b.login()
	s.Do("SUBSCRIBE id:s destination:/topic/news")
	b.publishNews(600)
	for range 600 {
		s.Expect("MESSAGE")
	}
}

// The watermark applies to the memory of the whole process, so this test is not parallel.
func TestWhenMemoryRunsShortThoseFurthestBehindGoFirst(t *testing.T) {
	var alarms bt.LogCounter
	b := startAnother(t, func(c *broker.Config) { c.MemoryLimit, c.Logger = 160<<20, alarms.Of("alarm: publishers are blocked") })
	for range 20 { // They share their bodies, so only the last one frees memory.
		b.login().Do("SUBSCRIBE id:s destination:/topic/news ack:client prefetch-count:1")
	}
	behind, reader, old := b.login(), b.login(), b.amqp()
	behind.Do("SUBSCRIBE id:s destination:/topic/other")
	reader.Do("SUBSCRIBE id:s destination:/topic/news")
	large := amqp091.Publishing{Body: make([]byte, 1<<20)}
	for range 10 {
		old.PublishAll("amq.topic", "other", large)
	}
	for range 250 {
		old.PublishAll("amq.topic", "news", large)
		reader.Expect("MESSAGE")
	}
	for range 10 {
		behind.Expect("MESSAGE")
	}
	b.expectMetrics("slow_subscribers_total 20")
	if alarms.Load() > 0 {
		t.Error("an alarm has blocked the publishers, want the subscribers to go before that")
	}
}
