package management

import (
	"bytes"
	"log/slog"
	"maps"
	"regexp"
	"strings"
	"sync"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// expectCounts waits until the API has the wanted counts for a queue.
func expectCounts(t *testing.T, b *broker.Broker, queue string, removed figures.Removed, fates figures.Fates) {
	t.Helper()
	var q apitypes.Queue
	defer func() {
		if t.Failed() {
			t.Logf("%s has the counts %v and %v, want %v and %v", queue, q.Removed, q.Fates, removed, fates)
		}
	}()
	wait.For(t, "the wanted counts of "+queue, func() bool {
		q = bt.Queue(t, b, queue)
		return q.Removed == removed && q.Fates == fates
	})
}

func discarded(cause figures.Discard, n uint64) (f figures.Fates) {
	f.Discarded[cause] = n
	return f
}

// take gets n messages, and passes each to settle. It takes them without ack if settle is nil.
func take(t *testing.T, c bt.Client, queue string, n int, settle func(amqp091.Delivery) error) {
	t.Helper()
	for range n {
		d, found, err := c.Get(queue, settle == nil)
		if !found {
			t.Fatalf("%s has no message, want one (error: %v)", queue, err)
		}
		if settle != nil {
			bt.Must(t, settle(d))
		}
	}
}

func reject(d amqp091.Delivery) error { return d.Reject(false) }

func TestEachRemovedMessageIsCountedByItsReason(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	c := bt.NewClient(t, b)
	c.Declare("q", amqp091.Table{"x-queue-type": "quorum", "x-max-length": int32(20), "x-delivery-limit": int32(0)})
	c.Declare("other", amqp091.Table{"x-message-deduplication": true, "x-max-length": int32(6), "x-overflow": "reject-publish"})
	c.PublishRange("q", 0, 27)
	take(t, c, "q", 1, func(d amqp091.Delivery) error { return d.Ack(false) })
	take(t, c, "q", 2, nil)
	take(t, c, "q", 3, reject)
	take(t, c, "q", 4, func(d amqp091.Delivery) error { return d.Reject(true) })
	_, err := c.QueuePurge("q", false)
	bt.Must(t, err)
	c.PublishRange("q", 0, 5)
	bt.MoveAll(t, b, "q", "other")
	c.PublishConfirmed("q", bt.Expiring("late", "0"))
	expectCounts(t, b, "q", figures.Removed{
		figures.Acked: 1, figures.TakenWithoutAck: 2, figures.Rejected: 3, figures.OverDeliveryLimit: 4, figures.Moved: 5,
		figures.OverLengthLimit: 7, figures.Purged: 10, figures.Expired: 1,
	}, discarded(figures.NoDeadLetterExchange, 3+4+7+1))

	keyed := amqp091.Publishing{Headers: amqp091.Table{"x-deduplication-header": "k"}}
	c.PublishAll("", "other", keyed, keyed, keyed, amqp091.Publishing{})
	expectCounts(t, b, "other", figures.Removed{figures.Duplicate: 2, figures.Refused: 1}, figures.Fates{})
	expectSeries(t, b, "queue_messages_discarded_total", `{cause="no_dead_letter_exchange",queue="q",vhost="/"} 15`)

	c.DeclareExchange("news", "x-recent-history") // A history drops messages too, but is no client's queue.
	for range 30 {
		c.PublishAll("news", "", amqp091.Publishing{})
	}
	_, err = c.QueueDelete("other", false, false, false)
	bt.Must(t, err)
	expectSeries(t, b, "messages_removed_total", `{reason="acked"} 1`, `{reason="taken_without_ack"} 2`, `{reason="rejected"} 3`,
		`{reason="over_delivery_limit"} 4`, `{reason="moved"} 5`, `{reason="over_length_limit"} 7`, `{reason="purged"} 16`,
		`{reason="expired"} 1`, `{reason="duplicate"} 2`, `{reason="refused"} 1`, `{reason="damaged"} 0`)
}

// logBuffer collects a broker's log.
type logBuffer struct {
	sync.Mutex
	text bytes.Buffer
}

func (l *logBuffer) Write(line []byte) (int, error) {
	l.Lock()
	defer l.Unlock()
	return l.text.Write(line)
}

func (l *logBuffer) count(text string) int {
	l.Lock()
	defer l.Unlock()
	return strings.Count(l.text.String(), text)
}

func TestEachDeadLetterIsCountedAsDeliveredOrDiscarded(t *testing.T) {
	t.Parallel()
	var log logBuffer
	metrics := bt.FreeAddress(t)
	b, _ := bt.StartBroker(t, func(c *broker.Config) { c.Logger, c.Prometheus = slog.New(slog.NewTextHandler(&log, nil)), metrics })
	c := bt.NewClient(t, b)
	deadTo := func(exchange, key string) amqp091.Table {
		return amqp091.Table{"x-dead-letter-exchange": exchange, "x-dead-letter-routing-key": key}
	}
	c.Declare("small", amqp091.Table{"x-max-length": int32(1), "x-overflow": "reject-publish"})
	_, err := c.QueueDeclare("two", false, true, false, false, amqp091.Table{"x-max-length": int32(2), "x-overflow": "reject-publish"})
	bt.Must(t, err) // This queue is in another group than "small".
	c.Bind("small", "", "amq.fanout")
	c.Bind("two", "", "amq.fanout")
	c.Bind("small", "key", "amq.direct")
	c.Declare("typo", deadTo("dlxx", "key"))
	c.Declare("wrong key", deadTo("amq.direct", "other"))
	c.Declare("unbound", amqp091.Table{"x-dead-letter-exchange": "amq.topic"})
	c.Declare("own keys", amqp091.Table{"x-dead-letter-exchange": "amq.direct"})
	c.Declare("full", amqp091.Table{"x-queue-type": "quorum", "x-dead-letter-exchange": "amq.fanout", "x-dead-letter-strategy": "at-most-once"})
	c.Declare("missing", amqp091.Table{"x-queue-type": "quorum", "x-dead-letter-exchange": "dlxx"})
	c.Declare("cycle", deadTo("", "cycle"))
	for queue, want := range map[string]figures.Fates{
		"typo": discarded(figures.NoSuchExchange, 3), "wrong key": discarded(figures.NoRoute, 3), "own keys": discarded(figures.NoRoute, 3),
		"full": {DeadLettered: 2, Discarded: figures.Discarded{figures.TargetFull: 1}}, "missing": discarded(figures.NoSuchExchange, 3),
	} {
		c.PublishRange(queue, 0, 3)
		take(t, c, queue, 3, reject)
		expectCounts(t, b, queue, figures.Removed{figures.Rejected: 3}, want)
	}
	c.PublishConfirmed("cycle", bt.Expiring("late", "0"))
	expectCounts(t, b, "cycle", figures.Removed{figures.Expired: 1}, discarded(figures.Cycle, 1))
	expectCounts(t, b, "small", figures.Removed{figures.Refused: 2}, figures.Fates{})

	c.PublishRange("typo", 0, 1)
	take(t, c, "typo", 1, reject)
	expectCounts(t, b, "typo", figures.Removed{figures.Rejected: 4}, discarded(figures.NoSuchExchange, 4))
	if all, typo := log.count("a queue discards"), log.count("queue=typo reason=rejected cause=no_such_exchange exchange=dlxx"); all != 6 || typo != 1 {
		t.Errorf("the log has %d lines on discards, %d of them for the missing exchange; want 6 and 1", all, typo)
	}

	_, text := bt.Fetch(t, bt.Guest, "GET", "http://"+metrics+"/metrics", "")
	for _, want := range []string{
		`rejected_total{dead_letter_strategy="disabled",queue_type="rabbit_classic_queue"} 4`,
		`rejected_total{dead_letter_strategy="at_most_once",queue_type="rabbit_classic_queue"} 6`,
		`rejected_total{dead_letter_strategy="at_most_once",queue_type="rabbit_quorum_queue"} 3`,
		`rejected_total{dead_letter_strategy="disabled",queue_type="rabbit_quorum_queue"} 3`,
		`expired_total{dead_letter_strategy="at_most_once",queue_type="rabbit_classic_queue"} 1`,
		`maxlen_total{dead_letter_strategy="disabled",queue_type="rabbit_quorum_queue"} 0`,
	} {
		if !strings.Contains(text, "\nrabbitmq_global_messages_dead_lettered_"+want+"\n") {
			t.Errorf("RabbitMQ's metrics lack %s", want)
		}
	}
	expectFindings(t, b, map[string]string{
		apitypes.ReasonDiscarding:     "typo no_such_exchange, missing no_such_exchange, own keys no_route, wrong key no_route, cycle cycle, full target_full",
		apitypes.ReasonBrokenExchange: "missing no_such_exchange, typo no_such_exchange, unbound no_route, wrong key no_route",
		apitypes.ReasonNoConsumers:    "two dead letters, small dead letters",
	})
}

func TestAKeptDeadLetterIsCountedOnceItIsDelivered(t *testing.T) {
	t.Parallel()
	var log logBuffer
	metrics := bt.FreeAddress(t)
	b, _ := bt.StartBroker(t, func(c *broker.Config) { c.Logger, c.Prometheus = slog.New(slog.NewTextHandler(&log, nil)), metrics })
	c := bt.NewClient(t, b)
	c.Declare("q", bt.AtLeastOnce("amq.fanout"))
	c.PublishRange("q", 0, 3)
	take(t, c, "q", 3, reject)
	wait.For(t, "a retry of each dead letter", func() bool {
		_, text := bt.Fetch(t, bt.Guest, "GET", "http://"+b.HTTPAddr().String()+"/metrics", "")
		return regexp.MustCompile(`\nmirrormq_dead_letter_attempts_failed_total ([6-9]|\d\d+)\n`).MatchString(text)
	})
	c.Declare("dead", nil)
	c.Bind("dead", "", "amq.fanout")
	expectCounts(t, b, "q", figures.Removed{figures.Rejected: 3}, figures.Fates{DeadLettered: 3})

	if n := log.count(`a queue keeps dead letters: the dead-letter exchange routes to no queue"`); n != 1 {
		t.Errorf("the log has %d warnings, want 1", n)
	}
	_, text := bt.Fetch(t, bt.Guest, "GET", "http://"+metrics+"/metrics", "")
	for _, name := range []string{"rejected", "confirmed"} {
		want := name + `_total{dead_letter_strategy="at_least_once",queue_type="rabbit_quorum_queue"} 3`
		if !strings.Contains(text, "\nrabbitmq_global_messages_dead_lettered_"+want+"\n") {
			t.Errorf("RabbitMQ's metrics lack %s", want)
		}
	}
}

// expectFindings waits until "Needs attention" has the wanted queues and causes for each given reason.
func expectFindings(t *testing.T, b *broker.Broker, want map[string]string) {
	t.Helper()
	var got map[string]string
	defer func() {
		if t.Failed() {
			t.Logf("the findings are %q, want %q", got, want)
		}
	}()
	wait.For(t, "the wanted findings", func() bool {
		got = map[string]string{}
		for _, a := range bt.Get[[]apitypes.Attention](t, b, "attention") {
			var cases []string
			for _, c := range a.Cases {
				if c.DeadLetters {
					c.Cause = "dead letters"
				}
				cases = append(cases, c.Queue+" "+c.Cause)
			}
			if want[a.Reason] != "" {
				got[a.Reason] = strings.Join(cases, ", ")
			}
		}
		return maps.Equal(got, want)
	})
}

func TestCountsOfRemovedMessagesSurviveAChangeOfLeader(t *testing.T) {
	t.Parallel()
	cluster := bt.StartFormedCluster(t, 3)
	leader := cluster.PreferredLeader(1)
	cluster.Transfer(1, leader)
	others := cluster.Others(leader)
	c := bt.NewClient(t, cluster.Brokers[others[0]])
	c.Declare("q", nil)
	rejectUpTo := func(total uint64) {
		c.PublishRange("q", 0, 2)
		take(t, c, "q", 2, reject)
		for _, name := range others {
			expectCounts(t, cluster.Brokers[name], "q", figures.Removed{figures.Rejected: total}, discarded(figures.NoDeadLetterExchange, total))
		}
	}
	rejectUpTo(2)
	cluster.Stop(leader)
	rejectUpTo(4)
}
