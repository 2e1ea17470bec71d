package broker_test

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strconv"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

var carriedMessages = flag.Int("carry.messages", 3000, "number of delayed messages that a relocation and a backup take along")

// anHour is a delay that outlasts the tests, in milliseconds.
const anHour = int32(time.Hour / time.Millisecond)

// delayedIn returns the state of a backup's delayed messages, by their bodies.
func delayedIn(t *testing.T, saved []byte) map[string]backupfile.Copy {
	t.Helper()
	r := bt.ValueOf[*backupfile.Reader](t)(backupfile.NewReader(bytes.NewReader(saved)))
	delayed := make(map[string]backupfile.Copy)
	for m := new(backupfile.Message); ; {
		err := r.Next(m)
		if errors.Is(err, io.EOF) {
			break
		}
		bt.Must(t, err)
		if len(m.Copies) == 0 || m.Copies[0].Due == 0 {
			continue
		}
		content, err := entry.ParseContent(m.Content)
		bt.Must(t, err)
		if _, twice := delayed[string(content.Body)]; twice {
			t.Fatalf(bt.BrokenPromise+"the backup has message %s twice, want it once", content.Body)
		}
		delayed[string(content.Body)] = m.Copies[0]
	}
	if r.Head.Delayed != uint64(len(delayed)) {
		t.Errorf("the backup announces %d delayed messages, want %d", r.Head.Delayed, len(delayed))
	}
	return delayed
}

// expectCarried compares the delayed messages of two backups, and returns how much later the latest
// message has become. Each step may shift a message by the time that it takes to read the group's
// clock. All readings were taken after the instant since.
func expectCarried(t *testing.T, step string, since time.Time, before, after map[string]backupfile.Copy) (latest time.Duration) {
	t.Helper()
	slack := time.Since(since)
	for body, was := range before {
		is, there := after[body]
		late := time.Duration(is.Due-was.Due) * time.Millisecond
		is.Queue, is.Due = was.Queue, was.Due
		if !there || is != was || late.Abs() > slack {
			t.Fatalf(bt.BrokenPromise+"after %s, message %s is %+v and %v later (present: %v); want %+v", step, body, is, late, there, was)
		}
		latest = max(latest, late)
	}
	return latest
}

func TestRelocationAndBackupTakeWaitingMessagesAlong(t *testing.T) {
	bt.Long(t)
	t.Parallel()
	c := startFormedCluster(t, 3, func(c *broker.Config) { c.Groups = 2 })
	b := c.Brokers["b1"]
	t.Run("all features together", func(t *testing.T) { carryAllFeatures(t, c) })
	t.Run("a queue with x-expires", func(t *testing.T) { expireAfterDelay(t, b) })
	t.Run("one delivery time", func(t *testing.T) { carryOneDeliveryTime(t, c) })
	t.Run("many messages", func(t *testing.T) { carryMany(t, c) })
}

// Messages become ready in the order of their due times, which the backup shows.
func carryOneDeliveryTime(t *testing.T, c *testCluster) {
	b, n := c.Brokers["b1"], 0
	ch, headers := bt.NewClient(t, b), amqp091.Table{"x-opt-delivery-time": time.Now().Add(time.Hour).UnixMilli()}
	publish := func() {
		for end := n + 5; n < end; n++ {
			ch.PublishAll("", "dated", amqp091.Publishing{Body: fmt.Append(nil, n), Headers: headers})
		}
		delayed := delayedIn(t, bt.BackupOf(t, b, ""))
		for i := 1; i < n; i++ {
			if before, is := delayed[fmt.Sprint(i-1)].Due, delayed[fmt.Sprint(i)].Due; before == 0 || is < before {
				t.Fatalf(bt.BrokenPromise+"message %d is due at %d, want no earlier than the one before it at %d", i, is, before)
			}
		}
	}
	ch.Declare("dated", nil)
	publish()
	c.moveQueue("b1", "dated", 3-bt.GroupOf(t, b, "dated"))
	publish()
	saved := bt.BackupOf(t, b, "")
	bt.ValueOf[int](t)(ch.QueueDelete("dated", false, false, false))
	bt.RestoreTo(t, b, "", saved, 200)
	publish()
	bt.ValueOf[int](t)(ch.QueueDelete("dated", false, false, false))
}

func carryAllFeatures(t *testing.T, c *testCluster) {
	const soon = 1500 * time.Millisecond
	b := c.Brokers["b1"]
	ch := bt.NewClient(t, b)
	bt.Must(t, ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, amqp091.Table{"x-delayed-type": "x-consistent-hash"}))
	ch.Declare("all", amqp091.Table{
		"x-queue-type": "quorum", "x-delayed-retry-type": "all", "x-delayed-retry-min": anHour, "x-consumer-timeout": anHour,
		"x-message-deduplication": true, "x-cache-size": 100, "x-group-header": "customer", "x-message-ttl": anHour,
	})
	ch.Bind("all", "1", "later")
	publish := func(body, customer string, p amqp091.Publishing, delay int32) {
		p.Body, p.Headers = []byte(body), amqp091.Table{"x-deduplication-header": body, "customer": customer, "x-delay": delay}
		if acked := ch.PublishAll("later", body, p); !acked[0] {
			t.Fatalf("message %s was refused, want a confirm", body)
		}
	}
	take := func() amqp091.Delivery {
		d, ok, err := ch.Get("all", false)
		bt.Must(t, err)
		if !ok {
			t.Fatal("the queue is empty, want a message")
		}
		return d
	}
	publish("consumed", "a", amqp091.Publishing{}, 0)
	bt.Must(t, take().Ack(false))
	publish("failed", "a", amqp091.Publishing{}, 0)
	bt.Must(t, take().Reject(true))
	publish("behind", "a", amqp091.Publishing{}, 0)
	publish("usual", "b", amqp091.Publishing{}, 0)
	publish("urgent", "c", amqp091.Publishing{Priority: 9}, 0)
	publish("tomorrow", "d", amqp091.Publishing{Priority: 1, Expiration: "5000"}, 24*anHour)
	c.Eventually("the retry's pause to begin", func() bool { return delayedIn(t, bt.BackupOf(t, b, ""))["failed"].Retry })
	since := time.Now()
	before := delayedIn(t, bt.BackupOf(t, b, ""))
	if failed, tomorrow := before["failed"], before["tomorrow"]; !failed.Retry || failed.Deliveries != 1 || failed.Acquired != 1 || tomorrow.Left != 5*time.Second ||
		(time.Until(time.UnixMilli(tomorrow.Due))-24*time.Hour).Abs() > bt.Timeout {
		t.Fatalf("the backup has %+v, want one retry, and one message for tomorrow with its whole expiration", before)
	}
	before["failed"] = withoutTTL(before["failed"])
	began := time.Now()
	publish("soon", "e", amqp091.Publishing{}, int32(soon.Milliseconds()))

	c.moveQueue("b1", "all", 3-bt.GroupOf(t, b, "all"))
	saved := bt.BackupOf(t, c.Brokers["b2"], "")
	bt.ValueOf[int](t)(ch.QueueDelete("all", false, false, false))
	bt.Must(t, ch.ExchangeDelete("later", false, false))
	bt.RestoreTo(t, c.Brokers["b3"], "", saved, 200)
	for step, saved := range map[string][]byte{"the relocation": saved, "the restore": bt.BackupOf(t, b, "")} {
		after := delayedIn(t, saved)
		after["failed"] = withoutTTL(after["failed"])
		expectCarried(t, step, since, before, after)
	}

	ch = bt.NewClient(t, c.Brokers["b3"])
	publish("consumed", "f", amqp091.Publishing{}, 0)
	publish("tomorrow", "f", amqp091.Publishing{}, 0)
	deliveries := ch.Subscribe("all")
	for _, want := range []string{"urgent", "usual", "soon"} {
		bt.ExpectNext(t, deliveries, want)
	}
	if waited := time.Since(began); waited < soon {
		t.Errorf(bt.BrokenPromise+"a message with a delay of %v came after %v", soon, waited)
	}
	bt.ValueOf[int](t)(ch.QueueDelete("all", false, false, false))
}

// withoutTTL clears a message's remaining TTL, which shrinks during a retry's pause.
func withoutTTL(c backupfile.Copy) backupfile.Copy {
	c.Left = 0
	return c
}

func expireAfterDelay(t *testing.T, b *broker.Broker) {
	ch := bt.NewClient(t, b)
	policy := func(name string) {
		bt.Request(t, b, bt.Guest, "PUT", "policies/%2f/"+name, fmt.Sprintf(`{"pattern":"^%s$","definition":{"expires":100}}`, name), 201)
	}
	ch.Declare("waits", nil)
	ch.PublishConfirmed("waits", amqp091.Publishing{Headers: amqp091.Table{"x-delay": anHour}})
	policy("waits")
	for _, name := range []string{"unused1", "unused2"} { // These queues expire one after the other, which lets enough time pass.
		ch.Declare(name, nil)
		policy(name)
		wait.For(t, "a queue without messages to expire", func() bool { return !bt.HasQueue(t, b, name) })
	}
	if _, err := bt.NewClient(t, b).QueueDelete("waits", false, true, false); err == nil {
		t.Fatal(bt.BrokenPromise + "a queue with a delayed message has expired, or counts as empty")
	}
	bt.ValueOf[int](t)(ch.QueuePurge("waits", false))
	wait.For(t, "the purged queue to expire", func() bool { return !bt.HasQueue(t, b, "waits") })
}

// carryMany stops the former group's leader while the queue's messages are on their way.
func carryMany(t *testing.T, c *testCluster) {
	ch := bt.NewClient(t, c.Brokers["b1"])
	ch.Declare("many", nil)
	for part := range slices.Chunk(bt.Numbers(*carriedMessages), 1000) {
		messages := make([]amqp091.Publishing, len(part))
		for i, body := range part {
			n, _ := strconv.Atoi(body)
			messages[i] = amqp091.Publishing{Body: fmt.Appendf(nil, "%100d", n), Headers: amqp091.Table{"x-delay": anHour + int32(n*7919%int(anHour))}}
		}
		if slices.Contains(ch.PublishAll("", "many", messages...), false) {
			t.Fatal("a message was refused, want confirms")
		}
	}
	q := c.Brokers["b1"].Metadata().Queue("/", "many")
	leader := c.Leader(q.Group)
	b := c.Brokers[c.Others(leader)[0]]
	since := time.Now()
	before := delayedIn(t, bt.BackupOf(t, b, ""))
	if len(before) != *carriedMessages {
		t.Fatalf(bt.BrokenPromise+"the backup has %d delayed messages, want %d", len(before), *carriedMessages)
	}
	began := time.Now()
	c.Eventually("the queue to switch groups", func() bool {
		_, _ = b.Metadata().Relocator.RelocateQueues(t.Context(), []entry.QueueID{q.ID}, 3-q.Group) // A busy broker refuses; Eventually retries.
		return b.Metadata().Queue("/", "many").Group != q.Group
	})
	c.Eventually("the first messages to arrive", func() bool {
		counts, err := b.Gateways().Get(3-q.Group).Requests.Count(t.Context(), q.ID)
		return err == nil && counts.Delayed > 0
	})
	c.Stop(leader)
	c.Start(leader)
	wait.Within(t, 10*bt.Timeout, "the relocation to end", wait.True(func() bool { return b.Metadata().Queue("/", "many").Home().IsSettled() }))
	took, saved := time.Since(began), bt.BackupOf(t, b, "")
	t.Logf("the relocation took %v, and added up to %v", took, expectCarried(t, "the relocation", since, before, delayedIn(t, saved)))

	bt.ValueOf[int](t)(bt.NewClient(t, b).QueueDelete("many", false, false, false))
	began = time.Now()
	bt.RestoreTo(t, b, "", saved, 200)
	took = time.Since(began)
	t.Logf("the restore took %v; both added up to %v", took, expectCarried(t, "the restore", since, before, delayedIn(t, bt.BackupOf(t, b, ""))))
}
