package management

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func startTraced(t *testing.T, change ...func(*broker.Config)) (*broker.Broker, bt.Client) {
	t.Parallel()
	b, _ := bt.StartBroker(t, change...)
	bt.Request(t, b, bt.Guest, "PUT", keptTrace, `{"bodies":true}`, 201)
	return b, bt.NewClient(t, b)
}

// awaitTold waits until the result of a search has all the texts.
func awaitTold(t *testing.T, b *broker.Broker, id string, texts ...string) {
	t.Helper()
	wait.Until(t, "the story", func() error {
		told := fmt.Sprint(bt.Get[apitypes.Stories](t, b, keptTrace+"/stories?any_id=true&message_id="+id))
		if slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(told, text) }) {
			return fmt.Errorf("got %.2000s, want %q", told, texts)
		}
		return nil
	})
}

func TestAStoryNamesTheTrueActAndTheQueueThatHoldsItsMessage(t *testing.T) {
	b, client := startTraced(t)
	client.Declare("from", nil)
	client.Declare("to", nil)
	client.PublishConfirmed("from", amqp091.Publishing{CorrelationId: "m", Headers: amqp091.Table{"t": amqp091.Table{"a": []any{int32(1)}}}})
	bt.Request(t, b, bt.Guest, "POST", "queues/%2f/from/messages/move", `{"to":"to"}`, 200)
	awaitTold(t, b, "m", `User "guest" moved it from queue "from" to queue "to".`, `last seen in queue "to"`, `t:{"a":[1]}`)

	client.Declare("full", amqp091.Table{"x-max-length": 0, "x-overflow": "reject-publish"})
	nacked := amqp091.Publishing{MessageId: "nacked", Headers: amqp091.Table{"CC": []any{"to"}}}
	other := bt.NewClient(t, b)
	bt.Must(t, other.Confirm(false))
	bt.Must(t, other.Publish("", "full", false, false, nacked))
	awaitTold(t, b, "nacked", `queue "to" may hold the message`)

	bt.Must(t, client.ExchangeDeclare("recent", "x-recent-history", true, false, false, false, nil))
	client.PublishAll("recent", "", tracedOrder("kept"))
	awaitTold(t, b, "kept", "recent history keeps it")

	client.Declare("dying", amqp091.Table{"x-message-ttl": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	client.Declare("dead", nil)
	client.PublishConfirmed("dying", amqp091.Publishing{MessageId: "retried", Headers: amqp091.Table{"x-death": []any{}}})
	client.Bind("dead", "", "recent")
	client.Subscribe("dead")
	for _, id := range []string{"kept", "retried"} {
		awaitTold(t, b, id+"&count=1", "published it", `Queue "dead" delivered it`)
	}

	bt.Must(t, client.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, amqp091.Table{"x-delayed-type": "fanout"}))
	client.Bind("from", "", "later")
	client.PublishAll("later", "", amqp091.Publishing{MessageId: "delayed", Headers: amqp091.Table{"x-delay": int32(3_600_000)}})
	bt.Request(t, b, bt.Guest, "POST", "queues/%2f/from/delayed/cancel", `{"all":true}`, 200)
	awaitTold(t, b, "delayed", "an operator cancelled its delay")
}

// shrinkingDisk reports the free space that a test sets.
type shrinkingDisk struct {
	files.System
	used atomic.Int64
}

const diskSize = 100 << 30

func (d *shrinkingDisk) FreeSpace(string) (int64, error) { return diskSize - d.used.Load(), nil }

// logToFile returns a function that reads the log.
func logToFile(t *testing.T) (change func(*broker.Config), read func() string) {
	log := bt.ValueOf[*os.File](t)(os.Create(filepath.Join(t.TempDir(), "log")))
	t.Cleanup(func() { _ = log.Close() })
	change = func(c *broker.Config) { c.Logger = slog.New(slog.NewTextHandler(log, nil)) }
	return change, func() string { return string(bt.ValueOf[[]byte](t)(os.ReadFile(log.Name()))) }
}

func TestATraceGivesUpItsSpaceBeforeTheAlarm(t *testing.T) {
	const limit = 50 << 20
	disk := &shrinkingDisk{System: files.OS}
	logging, logged := logToFile(t)
	b, client := startTraced(t, logging, func(c *broker.Config) { c.Machine.Files, c.DiskFreeLimit = disk, limit })
	bytes := func() uint64 { return bt.Get[apitypes.Stories](t, b, keptTrace+"/stories?count=1").Bytes }
	client.Declare("large", nil)
	wait.For(t, "a large trace", func() bool {
		client.PublishAll("", "large", slices.Repeat([]amqp091.Publishing{{Body: make([]byte, 64<<10)}}, 20)...)
		return bytes() > 2<<20
	})
	disk.used.Store(diskSize - 2*limit)
	wait.For(t, "the trace to shrink", func() bool { return bytes() < 1<<20 })
	client.PublishConfirmed("large", tracedOrder("unseen"))
	awaitTold(t, b, "unseen", "came close to its disk alarm", "has dropped up to")

	disk.used.Store(diskSize - limit + 1)
	wait.For(t, "the alarm's cause", func() bool { return strings.Contains(logged(), `"disk held by"="queue 'large' in vhost '/'`) })
	disk.used.Store(0)
	wait.For(t, "the trace to go on", func() bool {
		client.PublishConfirmed("large", tracedOrder("seen"))
		return len(bt.Get[apitypes.Stories](t, b, keptTrace+"/stories?message_id=seen").Stories) > 0
	})
}

func TestEachEntryOfTheHistoryIsLoggedOnce(t *testing.T) {
	t.Parallel()
	logging, logged := logToFile(t)
	c := bt.StartFormedCluster(t, 3, logging)
	b := c.Brokers["b2"]
	client := bt.NewClient(t, b)
	client.Declare("orders", nil)
	client.PublishConfirmed("orders", tracedOrder("1"))
	bt.ValueOf[int](t)(client.QueuePurge("orders", false))
	bt.ValueOf[int](t)(client.QueueDelete("orders", false, false, false))
	bt.ValueOf[amqp091.Queue](t)(client.QueueDeclare("temporary", false, true, false, false, nil))
	for _, path := range []string{"vhosts/v", "queues/v/1", "queues/v/2"} {
		bt.Request(t, b, bt.Guest, "PUT", path, "{}", 201)
	}
	bt.Request(t, b, bt.Guest, "DELETE", "vhosts/v", "", 204)
	c.Stop("b2")
	c.Start("b2")
	for line, want := range map[string]int{
		`kind=queue.purged vhost=/ name=orders details="messages=1" user=guest address=127.0.0.1`: 1,
		`kind=vhost.deleted vhost=v name=v details="queues=2 exchanges=0" user=guest`:             1,
		"kind=queue.deleted": 1,
		"name=temporary":     0,
	} {
		if got := strings.Count(logged(), line); got != want {
			t.Errorf("the log has %d lines with %q, want %d", got, line, want)
		}
	}
}

func TestAnOffsetCanBeSetByTime(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	client := bt.NewClient(t, b)
	client.Declare("s", amqp091.Table{"x-queue-type": "stream"})
	client.PublishConfirmed("s", tracedOrder("old"))
	between := time.Now().Add(5 * time.Millisecond)
	<-time.After(10 * time.Millisecond)
	client.PublishConfirmed("s", tracedOrder("new"))
	for at, want := range map[time.Time]int64{between.Add(-time.Hour): -1, between: 0, between.Add(time.Hour): 1} {
		bt.Request(t, b, bt.Guest, "PUT", "queues/%2f/s/offsets?name=r", `{"time":"`+at.Format(time.RFC3339Nano)+`"}`, 201, 204)
		if got := bt.Get[apitypes.StoredOffsets](t, b, "queues/%2f/s/offsets").Offsets[0]; got.Offset != want || got.BeyondEnd {
			t.Errorf("%v after the first message: got %+v, want the offset %d", at.Sub(between), got, want)
		}
	}
	if !(&apitypes.StoredOffsets{Next: 1000}).Describe("r", 99_999).BeyondEnd {
		t.Error("an offset beyond the end looks like one without a lag")
	}
}
