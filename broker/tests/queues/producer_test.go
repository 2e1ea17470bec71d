package queues

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// queueIn declares a queue in the given group.
func queueIn(c bt.Client, b *broker.Broker, g entry.GroupID) string {
	c.T.Helper()
	for i := range 100 {
		name := fmt.Sprintf("q%d.%d", g, i)
		c.Declare(name, nil)
		if bt.GroupOf(c.T, b, name) == g {
			return name
		}
	}
	c.T.Fatalf("no queue was placed in group %d", g)
	return ""
}

func TestRepublishedMessagesAreEnqueuedOnce(t *testing.T) {
	t.Parallel()
	b := bt.StartIn(t, t.TempDir())
	first, second := bt.NewProducer(t, b.AMQPAddr().String(), "p"), bt.NewProducer(t, b.AMQPAddr().String(), "p")
	other := bt.NewProducer(t, b.AMQPAddr().String(), "another")
	first.Declare("q", nil)
	first.PublishSequences("q", 1, 2, 3, 5)
	second.PublishSequences("q", 2, 3, 4, 5, 6)
	first.PublishSequences("q", 6, 4)
	other.PublishSequences("q", 1)
	first.ExpectSequences("q", 1, 2, 3, 5, 4, 6, 1)
	second.PublishSequences("q", 1) // This publish is a duplicate, although the original has been consumed.
	first.ExpectSequences("q")
	_, metrics := bt.Fetch(t, bt.Guest, "GET", "http://"+b.HTTPAddr().String()+"/metrics", "")
	for _, want := range []string{"messages_duplicate_total 6\n", "messages_too_old_total 0\n"} {
		if !strings.Contains(metrics, want) {
			t.Errorf("want %q in the metrics:\n%s", want, metrics)
		}
	}
}

// A producer's identity includes its user, so another user can't use up the producer's sequence
// numbers.
func TestProducersOfTwoUsersAreDistinct(t *testing.T) {
	t.Parallel()
	b, address := bt.StartBroker(t)
	bt.AddUser(t, b, ".*", ".*", ".*")
	shop := bt.NewProducer(t, address, "p")
	shop.Declare("q", nil)
	conn, err := amqp091.Dial("amqp://u:u@" + address + "/")
	bt.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	ch := bt.OpenChannel(t, conn)
	bt.Must(t, ch.Confirm(false))
	other := bt.Producer{Client: bt.Client{Channel: ch, T: t}, Name: "p"}
	other.PublishSequences("q", 1, 1<<40)
	shop.PublishSequences("q", 1, 2, 1)
	shop.ExpectSequences("q", 1, 1<<40, 1, 2)
}

// The broker remembers only a window of a producer's latest sequence numbers, and nacks a publish
// whose number is below that window. The other publishes in the same submission are confirmed.
func TestAPublishBelowTheWindowIsNackedAlone(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	p := bt.NewProducer(t, address, "p")
	p.Declare("q", nil)
	var all []amqp091.Publishing
	for _, n := range []int64{queue.ProducerWindow + 10, 11, 10, 9, 12, 12, 1} {
		all = append(all, p.Message(n), amqp091.Publishing{Body: []byte("0")})
	}
	if nacked := p.Put("", "q", all...); !slices.Equal(nacked, []string{"10", "9", "1"}) {
		t.Errorf("nacked %v, want 10, 9 and 1", nacked)
	}
	p.ExpectSequences("q", queue.ProducerWindow+10, 0, 11, 0, 0, 0, 12, 0, 0, 0)
}

// Publishes from several channels share one submission, and some of them are nacked.
func TestANackReachesTheChannelThatPublished(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	c := bt.Dial(t, address)
	p, confirmed := bt.Producer{Client: bt.Client{Channel: bt.OpenChannel(t, c), T: t}, Name: "p"}, bt.OpenChannel(t, c)
	unconfirmed := bt.Client{Channel: bt.OpenChannel(t, c), T: t}
	bt.Must(t, p.Confirm(false))
	bt.Must(t, confirmed.Confirm(false))
	p.Declare("q", nil)
	p.PublishSequences("q", 20_000)
	for round := range int64(50) {
		var acks [3]*amqp091.DeferredConfirmation
		for i, n := range []int64{1, 20_001 + round, 2} {
			var err error
			unconfirmed.Send("", "q", p.Message(int64(3)))
			acks[i], err = p.PublishWithDeferredConfirmWithContext(t.Context(), "", "q", false, false, p.Message(n))
			bt.Must(t, err)
			if i == 1 {
				plain, err := confirmed.PublishWithDeferredConfirmWithContext(t.Context(), "", "q", false, false, amqp091.Publishing{})
				bt.Must(t, err)
				defer func() {
					if !plain.Wait() {
						t.Error("a publish on another channel was nacked, want an ack")
					}
				}()
			}
		}
		if acks[0].Wait() || !acks[1].Wait() || acks[2].Wait() {
			t.Fatalf("round %d: the three publishes have acked=%v, %v, %v; want an ack only for the second", round, acks[0].Acked(), acks[1].Acked(), acks[2].Acked())
		}
	}
	p.ExpectReady("q", 101)
}

func TestAProducersHeadersAreChecked(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	bt.NewProducer(t, address, "p").Declare("q", nil)
	p := bt.NewProducer(t, address, "p")
	closed := p.NotifyClose(make(chan *amqp091.Error, 1))
	p.Send("", "q", amqp091.Publishing{Headers: amqp091.Table{"x-producer": "p"}, Body: []byte("m")})
	if err := <-closed; err.Code != 406 || !strings.Contains(err.Reason, "x-producer header without x-producer-sequence") {
		t.Errorf("the channel closed with %v, want 406 for x-producer without x-producer-sequence", err)
	}
	p = bt.NewProducer(t, address, strings.Repeat("p", 255))
	for i, sequence := range []any{int64(1), int32(2), int16(3), byte(4), int8(5), int64(1<<63 - 1)} {
		if nacked := p.Put("", "q", p.Message(sequence), p.Message(sequence)); nacked != nil {
			t.Errorf("a publish with a sequence number of type %T was nacked, want an ack", sequence)
		}
		if n := p.Messages("q"); n != i+1 {
			t.Errorf(bt.BrokenPromise+"sequence number of type %T: the queue has %d messages, want %d", sequence, n, i+1)
		}
	}
}

// A worker that knows nothing of producers publishes each result with the properties that it has received.
func TestAWorkerThatPassesPropertiesOnIsNoProducer(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t, func(c *broker.Config) { c.Groups = 1 })
	p := bt.NewProducer(t, address, "p")
	p.Declare("results", nil)
	for _, kind := range []string{"quorum", "stream"} {
		p.Declare(kind, amqp091.Table{"x-queue-type": kind})
		bt.Must(t, p.Qos(10, 0, false))
		orders := p.Subscribe(kind)
		p.Name = kind
		p.PublishSequences(kind, 1, 2, 3)
		for range 3 {
			d := bt.Next(t, orders)
			if d.Headers["a"] != "b" || d.Headers["z"] != int32(1) {
				t.Errorf("%s: the headers are %v, want the publisher's own among them", kind, d.Headers)
			}
			p.PublishConfirmed("results", amqp091.Publishing{Headers: d.Headers, Body: d.Body})
		}
		p.ExpectSequences("results", 1, 2, 3)
	}
}

// A dead letter doesn't count as a duplicate of its own publish.
func TestDeadLetterIsNotTreatedAsDuplicate(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	p := bt.NewProducer(t, address, "p")
	p.DeclareExchange("dlx", "fanout")
	p.Declare("dead", nil)
	p.Bind("dead", "", "dlx")
	p.Declare("q", amqp091.Table{"x-dead-letter-exchange": "dlx"})
	expires := p.Message(int64(2))
	expires.Expiration = "0"
	p.Put("", "q", p.Message(int64(1)), expires, expires)
	bt.Must(t, bt.Next(t, p.Subscribe("q")).Reject(false))
	dead := p.Subscribe("dead")
	bodies := []string{string(bt.Next(t, dead).Body), string(bt.Next(t, dead).Body)}
	slices.Sort(bodies)
	if !slices.Equal(bodies, []string{"1", "2"}) {
		t.Errorf(bt.BrokenPromise+"the dead letters are %v, want 1 and 2", bodies)
	}
	p.PublishSequences("dead", 1)
	p.ExpectReady("dead", 0)
}

func TestATransactionOfAProducerIsEnqueuedOnce(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	p := bt.NewProducer(t, address, "p")
	p.Declare("q", nil)
	transact := func(sequences ...int64) error {
		tx := bt.Client{Channel: bt.OpenChannel(t, bt.Dial(t, address)), T: t}
		bt.Must(t, tx.Tx())
		for _, n := range sequences {
			tx.Send("", "q", p.Message(n))
		}
		return tx.TxCommit()
	}
	bt.Must(t, transact(1, 2, 2))
	bt.Must(t, transact(2, 9000))
	p.ExpectSequences("q", 1, 2, 9000)
	err := transact(9001, 3)
	if e, ok := err.(*amqp091.Error); !ok || e.Code != 406 || !strings.Contains(e.Reason, "partial tx completion") {
		t.Errorf("committing a sequence number that is too old returned %v, want 406 partial tx completion", err)
	}
	p.ExpectSequences("q", 9001)
}

func TestReturnedPublishDoesNotUseUpItsSequence(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	p := bt.NewProducer(t, address, "p")
	returns := p.NotifyReturn(make(chan amqp091.Return, 3))
	put := func() {
		d, err := p.PublishWithDeferredConfirmWithContext(t.Context(), "", "q", true, false, p.Message(int64(1)))
		bt.Must(t, err)
		if !d.Wait() {
			t.Error("the mandatory publish was nacked, want an ack")
		}
	}
	put()
	put()
	if n := len(returns); n != 2 {
		t.Errorf("%d messages were returned, want 2", n)
	}
	returned := <-returns
	if returned.Headers["x-producer-sequence"] != int64(1) {
		t.Errorf("the returned message has the headers %v, want its sequence number among them", returned.Headers)
	}
	returns <- returned
	p.Declare("q", nil)
	put()
	put()
	if n := len(returns); n != 2 {
		t.Errorf("%d messages were returned in total, want only the 2 from before the queue was declared", n)
	}
	p.ExpectSequences("q", 1)
}

// Each group deduplicates on its own.
func TestEachGroupDeduplicatesSeparately(t *testing.T) {
	t.Parallel()
	b, address := bt.StartBroker(t, func(c *broker.Config) { c.Groups = 2 })
	p := bt.NewProducer(t, address, "p")
	one, two := queueIn(p.Client, b, 1), queueIn(p.Client, b, 2)
	p.DeclareExchange("both", "fanout")
	p.Bind(one, "", "both")
	p.Bind(two, "", "both")
	p.PublishSequences(one, 1)
	p.PublishSequences(two, queue.ProducerWindow+2)
	if nacked := p.Put("both", "", p.Message(int64(1)), p.Message(int64(2)), p.Message(int64(3))); !slices.Equal(nacked, []string{"1", "2"}) {
		t.Errorf("nacked %v, want 1 and 2", nacked)
	}
	p.ExpectSequences(one, 1, 2, 3)
	p.ExpectSequences(two, queue.ProducerWindow+2, 3)
}

func TestInMemoryQueuesDeduplicate(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	p := bt.NewProducer(t, address, "p")
	_, err := p.QueueDeclare("q", false, false, true, false, nil)
	bt.Must(t, err)
	p.PublishSequences("q", 1, 1)
	p.PublishSequences("q", 1, 2)
	p.ExpectSequences("q", 1, 2)
}

// Each body either spans several frames, or is so large that it gets a submission of its own.
func TestLargeMessagesAreDeduplicated(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t, func(c *broker.Config) { c.FrameMax = 4096 })
	p := bt.NewProducer(t, address, "p")
	p.Declare("q", nil)
	p.PublishSequences("q", queue.ProducerWindow+1)
	for i, size := range []int{5_000, 128 << 10} {
		m, old := p.Message(int64(100+i)), p.Message(int64(1))
		m.Body, old.Body = make([]byte, size), make([]byte, size)
		plain := amqp091.Publishing{Body: make([]byte, size)}
		if nacked := p.Put("", "q", plain, m, old, plain, m); len(nacked) != 1 {
			t.Errorf("body size %d: %d publishes were nacked, want 1", size, len(nacked))
		}
		if n := p.Messages("q"); n != 1+3*(i+1) {
			t.Errorf(bt.BrokenPromise+"body size %d: the queue has %d messages, want %d", size, n, 1+3*(i+1))
		}
	}
}
