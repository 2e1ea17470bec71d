package broker

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/amqpserver"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// producerClient publishes as one producer, on a channel that confirms.
type producerClient struct {
	deadLetterClient
	name string
}

func newProducer(t *testing.T, address, name string) producerClient {
	t.Helper()
	ch := openChannel(t, dial(t, address))
	must(t, ch.Confirm(false))
	return producerClient{deadLetterClient{ch, t}, name}
}

// numbered returns the producer's publish with the given sequence, which is also its body.
func (p producerClient) numbered(sequence any) amqp091.Publishing {
	return amqp091.Publishing{
		Body:    fmt.Append(nil, sequence),
		Headers: amqp091.Table{"a": "b", "x-producer": p.name, "x-producer-sequence": sequence, "z": int32(1)},
	}
}

// put publishes all messages, waits for their confirms, and returns the nacked ones.
func (p producerClient) put(exchange, key string, publishes ...amqp091.Publishing) (nacked []string) {
	p.t.Helper()
	var confirms []*amqp091.DeferredConfirmation
	for _, m := range publishes {
		d, err := p.PublishWithDeferredConfirmWithContext(p.t.Context(), exchange, key, false, false, m)
		must(p.t, err)
		confirms = append(confirms, d)
	}
	for i, d := range confirms {
		acked, err := d.WaitContext(p.t.Context())
		must(p.t, err)
		if !acked {
			nacked = append(nacked, string(publishes[i].Body))
		}
	}
	return nacked
}

// publishes publishes messages with these sequences and expects acks.
func (p producerClient) publishes(queue string, sequences ...int64) {
	p.t.Helper()
	var all []amqp091.Publishing
	for _, n := range sequences {
		all = append(all, p.numbered(n))
	}
	if nacked := p.put("", queue, all...); nacked != nil {
		p.t.Fatalf("nacked %v, want none", nacked)
	}
}

// has empties a queue and expects exactly these messages.
func (c deadLetterClient) has(queue string, want ...int64) {
	c.t.Helper()
	var bodies, wanted []string
	for {
		d, ok, err := c.Get(queue, true)
		must(c.t, err)
		if !ok {
			break
		}
		bodies = append(bodies, string(d.Body))
	}
	for _, n := range want {
		wanted = append(wanted, fmt.Sprint(n))
	}
	if !slices.Equal(bodies, wanted) {
		c.t.Errorf("%s has %v, want %v", queue, bodies, wanted)
	}
}

// queueIn declares a queue in the given group.
func (c deadLetterClient) queueIn(b *Broker, g entry.GroupID) string {
	c.t.Helper()
	for i := range 100 {
		name := fmt.Sprintf("q%d.%d", g, i)
		c.declare(name, nil)
		if b.metadata.Queue("/", name).Group == g {
			return name
		}
	}
	c.t.Fatalf("no queue was placed in group %d", g)
	return ""
}

func TestWhatAProducerPublishesAgainIsThereOnce(t *testing.T) {
	b := deadLetterBroker(t, t.TempDir())
	first, second := newProducer(t, b.AMQPAddr().String(), "p"), newProducer(t, b.AMQPAddr().String(), "p")
	other := newProducer(t, b.AMQPAddr().String(), "another")
	first.declare("q", nil)
	first.publishes("q", 1, 2, 3, 5)
	second.publishes("q", 2, 3, 4, 5, 6)
	first.publishes("q", 6, 4)
	other.publishes("q", 1)
	first.has("q", 1, 2, 3, 5, 4, 6, 1)
	second.publishes("q", 1) // It is a duplicate even after the original was consumed.
	first.has("q")
	if totals := (sourceOf(b)).Totals(nil); totals.Duplicates != 6 || totals.TooOld != 0 {
		t.Errorf("%d duplicates and %d too old, want 6 and 0", totals.Duplicates, totals.TooOld)
	}
}

// A producer's identity includes its user, so another user can't use up its sequences.
func TestProducersOfTwoUsersAreDistinct(t *testing.T) {
	b, address := startBroker(t)
	addUser(t, b, ".*", ".*", ".*")
	shop := newProducer(t, address, "p")
	shop.declare("q", nil)
	conn, err := amqp091.Dial("amqp://u:u@" + address + "/")
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	ch := openChannel(t, conn)
	must(t, ch.Confirm(false))
	other := producerClient{deadLetterClient{ch, t}, "p"}
	other.publishes("q", 1, 1<<40)
	shop.publishes("q", 1, 2, 1)
	shop.has("q", 1, 1<<40, 1, 2)
}

// Other publishes in the same submission are confirmed.
func TestAPublishBelowTheWindowIsNackedAlone(t *testing.T) {
	_, address := serveFront(t, memoryBroker(t, 1))
	p := newProducer(t, address, "p")
	p.declare("q", nil)
	var all []amqp091.Publishing
	for _, n := range []int64{queue.ProducerWindow + 10, 11, 10, 9, 12, 12, 1} {
		all = append(all, p.numbered(n), amqp091.Publishing{Body: []byte("0")})
	}
	if nacked := p.put("", "q", all...); !slices.Equal(nacked, []string{"10", "9", "1"}) {
		t.Errorf("nacked %v, want 10, 9 and 1", nacked)
	}
	p.has("q", queue.ProducerWindow+10, 0, 11, 0, 0, 0, 12, 0, 0, 0)
}

// Publishes of several channels go in one submission, and not all are confirmed.
func TestANackReachesTheChannelThatPublished(t *testing.T) {
	_, address := serveFront(t, memoryBroker(t, 1))
	c := dial(t, address)
	p, confirmed := producerClient{deadLetterClient{openChannel(t, c), t}, "p"}, openChannel(t, c)
	unconfirmed := deadLetterClient{openChannel(t, c), t}
	must(t, p.Confirm(false))
	must(t, confirmed.Confirm(false))
	p.declare("q", nil)
	p.publishes("q", 20_000)
	for round := range int64(50) {
		var acks [3]*amqp091.DeferredConfirmation
		for i, n := range []int64{1, 20_001 + round, 2} {
			var err error
			unconfirmed.publish("", "q", p.numbered(int64(3)))
			acks[i], err = p.PublishWithDeferredConfirmWithContext(t.Context(), "", "q", false, false, p.numbered(n))
			must(t, err)
			if i == 1 {
				plain, err := confirmed.PublishWithDeferredConfirmWithContext(t.Context(), "", "q", false, false, amqp091.Publishing{})
				must(t, err)
				defer func() {
					if !plain.Wait() {
						t.Error("a publish of another channel is nacked")
					}
				}()
			}
		}
		if acks[0].Wait() || !acks[1].Wait() || acks[2].Wait() {
			t.Fatalf("round %d: acked %v, %v, %v; want only the second", round, acks[0].Acked(), acks[1].Acked(), acks[2].Acked())
		}
	}
	if n := p.messages("q"); n != 101 {
		t.Errorf("%d messages, want 101", n)
	}
}

// A crash leaves a checkpoint and the log after it. A clean stop leaves a complete checkpoint.
func TestProducersAreRememberedOverARestart(t *testing.T) {
	data := t.TempDir()
	b, err := Start(t.Context(), Config{Name: "b1", Data: data, AMQP: "127.0.0.1:0", HTTP: "-"})
	must(t, err)
	p := newProducer(t, b.AMQPAddr().String(), "p")
	p.declare("q", nil)
	p.publishes("q", 1, 2, 4)
	g := b.groups.Get(firstGroup)
	g.Loop().Call(g.Checkpoints().Request)
	g.Loop().Wake()
	(&testCluster{t: t}).eventually("a checkpoint", func() bool { return b.log.Floor(firstGroup).Index > 0 })
	p.publishes("q", 5)
	crashed := crashCopy(t, data)
	stopBroker(t, b)
	for _, left := range []string{data, crashed} {
		p = newProducer(t, deadLetterBroker(t, left).AMQPAddr().String(), "p")
		p.publishes("q", 1, 2, 3, 4, 5, 6)
		p.has("q", 1, 2, 4, 5, 3, 6)
	}
}

func TestAProducersHeadersAreChecked(t *testing.T) {
	_, address := serveFront(t, memoryBroker(t, 1))
	newProducer(t, address, "p").declare("q", nil)
	p := newProducer(t, address, "p")
	closed := p.NotifyClose(make(chan *amqp091.Error, 1))
	p.publish("", "q", amqp091.Publishing{Headers: amqp091.Table{"x-producer": "p"}, Body: []byte("m")})
	if err := <-closed; err.Code != 406 || !strings.Contains(err.Reason, "x-producer header without x-producer-sequence") {
		t.Error(err)
	}
	p = newProducer(t, address, strings.Repeat("p", 255))
	for i, sequence := range []any{int64(1), int32(2), int16(3), byte(4), int8(5), int64(1<<63 - 1)} {
		if nacked := p.put("", "q", p.numbered(sequence), p.numbered(sequence)); nacked != nil {
			t.Errorf("a sequence of type %T was nacked", sequence)
		}
		if n := p.messages("q"); n != i+1 {
			t.Errorf("%T: %d messages, want %d", sequence, n, i+1)
		}
	}
}

// A dead letter keeps its producer's headers, but doesn't count as a duplicate.
func TestADeadLetterIsNoDuplicateOfItself(t *testing.T) {
	_, address := serveFront(t, memoryBroker(t, 1))
	p := newProducer(t, address, "p")
	p.exchange("dlx", "fanout")
	p.declare("dead", nil)
	p.bind("dead", "", "dlx")
	p.declare("q", amqp091.Table{"x-dead-letter-exchange": "dlx"})
	expires := p.numbered(int64(2))
	expires.Expiration = "0"
	p.put("", "q", p.numbered(int64(1)), expires, expires)
	must(t, next(t, p.consume("q")).Reject(false))
	dead := p.consume("dead")
	bodies := []string{string(next(t, dead).Body), string(next(t, dead).Body)}
	if slices.Sort(bodies); !slices.Equal(bodies, []string{"1", "2"}) {
		t.Errorf("the dead letters are %v, want 1 and 2", bodies)
	}
	p.publishes("dead", 1)
	if n := p.messages("dead"); n != 0 {
		t.Errorf("%d more dead letters, want 0", n)
	}
}

func TestATransactionOfAProducerIsEnqueuedOnce(t *testing.T) {
	_, address := serveFront(t, memoryBroker(t, 1))
	p := newProducer(t, address, "p")
	p.declare("q", nil)
	transact := func(sequences ...int64) error {
		tx := deadLetterClient{openChannel(t, dial(t, address)), t}
		must(t, tx.Tx())
		for _, n := range sequences {
			tx.publish("", "q", p.numbered(n))
		}
		return tx.TxCommit()
	}
	must(t, transact(1, 2, 2))
	must(t, transact(2, 9000))
	p.has("q", 1, 2, 9000)
	err := transact(9001, 3)
	if e, ok := err.(*amqp091.Error); !ok || e.Code != 406 || !strings.Contains(e.Reason, "partial tx completion") {
		t.Errorf("committing a too old sequence returned %v, want 406 partial tx completion", err)
	}
	p.has("q", 9001)
}

func TestAMandatoryPublishComesAgain(t *testing.T) {
	_, address := serveFront(t, memoryBroker(t, 1))
	p := newProducer(t, address, "p")
	returns := p.NotifyReturn(make(chan amqp091.Return, 3))
	put := func() {
		d, err := p.PublishWithDeferredConfirmWithContext(t.Context(), "", "q", true, false, p.numbered(int64(1)))
		must(t, err)
		if !d.Wait() {
			t.Error("the mandatory publish was nacked")
		}
	}
	put()
	put()
	if n := len(returns); n != 2 {
		t.Errorf("%d returns, want 2", n)
	}
	p.declare("q", nil)
	put()
	put()
	if n := len(returns); n != 2 {
		t.Errorf("%d returns, want still 2", n)
	}
	p.has("q", 1)
}

// Each group deduplicates on its own.
func TestAProducersPublishToSeveralGroups(t *testing.T) {
	b := memoryBroker(t, 2)
	_, address := serveFront(t, b)
	p := newProducer(t, address, "p")
	one, two := p.queueIn(b, 1), p.queueIn(b, 2)
	p.exchange("both", "fanout")
	p.bind(one, "", "both")
	p.bind(two, "", "both")
	p.publishes(one, 1)
	p.publishes(two, queue.ProducerWindow+2)
	if nacked := p.put("both", "", p.numbered(int64(1)), p.numbered(int64(2)), p.numbered(int64(3))); !slices.Equal(nacked, []string{"1", "2"}) {
		t.Errorf("nacked %v, want 1 and 2", nacked)
	}
	p.has(one, 1, 2, 3)
	p.has(two, queue.ProducerWindow+2, 3)
}

func TestInMemoryQueuesKnowProducersToo(t *testing.T) {
	_, address := serveFront(t, memoryBroker(t, 1))
	p := newProducer(t, address, "p")
	_, err := p.QueueDeclare("q", false, false, true, false, nil)
	must(t, err)
	p.publishes("q", 1, 1)
	p.publishes("q", 1, 2)
	p.has("q", 1, 2)
}

// The bodies span several frames, or are large enough to be submitted alone.
func TestLargeMessagesOfAProducerAreThereOnce(t *testing.T) {
	_, address := serveFront(t, memoryBroker(t, 1), func(c *amqpserver.Config) { c.FrameMax = 4096 })
	p := newProducer(t, address, "p")
	p.declare("q", nil)
	p.publishes("q", queue.ProducerWindow+1)
	for i, size := range []int{5_000, 128 << 10} {
		m, old := p.numbered(int64(100+i)), p.numbered(int64(1))
		m.Body, old.Body = make([]byte, size), make([]byte, size)
		plain := amqp091.Publishing{Body: make([]byte, size)}
		if nacked := p.put("", "q", plain, m, old, plain, m); len(nacked) != 1 {
			t.Errorf("size %d: %d nacked, want 1", size, len(nacked))
		}
		if n := p.messages("q"); n != 1+3*(i+1) {
			t.Errorf("size %d: %d messages, want %d", size, n, 1+3*(i+1))
		}
	}
}
