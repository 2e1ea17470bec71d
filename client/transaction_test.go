package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/client/mirrormqtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// withDelivery calls use with a queue's next delivery, and releases the delivery if use leaves it unsettled.
func withDelivery(t *testing.T, c *client.Client, queue string, config client.ConsumerConfig, use func(*client.Delivery)) {
	t.Helper()
	for d, err := range c.Deliveries(deadline(t), queue, config) {
		testsupport.Must(t, err)
		use(d)
		return
	}
	t.Fatalf("timed out waiting for a message in %s", queue)
}

func wantBodies(t *testing.T, c *client.Client, queue, want string) {
	t.Helper()
	if got := bodies(take(t, c, queue)); got != want {
		t.Errorf("%s holds %s, want %s", queue, got, want)
	}
}

func result(queue, body string) client.Message {
	return client.Message{RoutingKey: queue, Body: []byte(body)}
}

func TestHandlersPublishAndAckTogether(t *testing.T) {
	onBothKinds(t, func(t *testing.T, connect func() *client.Client) {
		c := connect()
		declare(t, c, client.Queue{Name: "q"}, client.Queue{Name: "kept"}, client.Queue{Name: "other"})
		publish(t, c, "q", "1", "2", "3", "4", "5", "6", "skip")
		p := producer(t, c, client.ProducerConfig{})
		config := client.ConsumerConfig{Concurrency: 2, Prefetch: 2, UntilEmpty: true}
		testsupport.Must(t, c.Consume(deadline(t), "q", config, func(ctx context.Context, d *client.Delivery) error {
			results := []client.Message{result("kept", "a"), result("other", "b")}
			if string(d.Body) == "skip" {
				results = nil
			}
			if err := p.PublishAndAck(ctx, d, results...); err != nil {
				t.Errorf("PublishAndAck: %v, want nil", err)
			}
			if err := d.AckAndWait(ctx); !errors.Is(err, client.ErrSettled) {
				t.Errorf("a second ack: %v, want ErrSettled", err)
			}
			return nil
		}))
		if acked := c.Stats().Acked; acked != 7 {
			t.Errorf("%d deliveries count as acked, want 7", acked)
		}
		wantBodies(t, c, "q", "[]")
		wantBodies(t, c, "kept", "[a a a a a a]")
		wantBodies(t, c, "other", "[b b b b b b]")
	})
}

func TestARefusedResultLeavesItsDeliveryUnsettled(t *testing.T) {
	t.Parallel()
	c := dial(t, mirrormqtest.Start(t).URL(), logged(t))
	declare(t, c, client.Queue{Name: "q"}, client.Queue{Name: "kept"}, client.Queue{Name: "full", MaxLength: 1, Overflow: client.RejectPublish})
	publish(t, c, "q", "1")
	publish(t, c, "full", "old")
	p, good := producer(t, c, client.ProducerConfig{}), result("kept", "result")
	withDelivery(t, c, "q", client.ConsumerConfig{}, func(d *client.Delivery) {
		err := p.PublishAndAck(deadline(t), d, good, result("gone", ""), result("gone too", ""))
		if unroutable, is := errors.AsType[*client.UnroutableError](err); !is || unroutable.RoutingKey != "gone" {
			t.Errorf("a result for a missing queue: %v, want its *UnroutableError", err)
		}
		if err := p.PublishAndAck(deadline(t), d, good, client.Message{Exchange: "gone"}); client.KindOf(err) != client.KindNoExchange {
			t.Errorf("a result for a missing exchange: %v, want KindNoExchange", err)
		}
		if err := p.PublishAndAck(deadline(t), d, good, client.Message{TTL: -1}); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("an invalid result: %v, want ErrInvalid", err)
		}
		err = p.PublishAndAck(deadline(t), d, result("full", "new"))
		if refused, is := errors.AsType[*client.BrokerError](err); !is || refused.Code != 406 {
			t.Errorf("a result for a full queue: %v, want 406", err)
		}
	})
	wantBodies(t, c, "kept", "[]")
	withDelivery(t, c, "q", client.ConsumerConfig{}, func(d *client.Delivery) { // No ack has counted.
		_ = p.PublishAndAck(deadline(t), d, result("gone", ""))
		testsupport.Must(t, p.PublishAndAck(deadline(t), d, good, client.Message{RoutingKey: "gone", DropUnroutable: true}))
	})
	wantBodies(t, c, "q", "[]")
	wantBodies(t, c, "kept", "[result]")
}

func TestADeliveryThatWasTakenBackPublishesNothing(t *testing.T) {
	t.Parallel()
	c := dial(t, mirrormqtest.Start(t).URL(), logged(t))
	declare(t, c, client.Queue{Name: "q"}, client.Queue{Name: "kept"})
	publish(t, c, "q", "1")
	p := producer(t, c, client.ProducerConfig{})
	withDelivery(t, c, "q", client.ConsumerConfig{Timeout: 100 * time.Millisecond}, func(d *client.Delivery) {
		d.AwaitRevoked(deadline(t))
		if err := p.PublishAndAck(deadline(t), d, result("kept", "late")); !errors.Is(err, client.ErrStale) {
			t.Errorf("PublishAndAck after a consumer timeout: %v, want ErrStale", err)
		}
	})
	wantBodies(t, c, "kept", "[]")
	wantBodies(t, c, "q", "[1]")
}

// The consumer's channel never learns of the ack, so only the transaction can have removed the message.
func TestACommitCountsAlthoughItsAnswerIsLost(t *testing.T) {
	t.Parallel()
	url := mirrormqtest.Start(t).URL()
	between, through := newProxy(t, url)
	c, far := dial(t, url, logged(t)), dial(t, through, logged(t))
	declare(t, c, client.Queue{Name: "q"}, client.Queue{Name: "kept"})
	publish(t, c, "q", "1", "2")
	p := producer(t, far, client.ProducerConfig{})
	withDelivery(t, c, "q", client.ConsumerConfig{}, func(d *client.Delivery) { // This opens the transactions' channel.
		testsupport.Must(t, p.PublishAndAck(deadline(t), d, result("kept", "1")))
	})
	withDelivery(t, c, "q", client.ConsumerConfig{}, func(d *client.Delivery) {
		between.Set(proxy.Passes, proxy.Drops)
		ended := make(chan error, 1)
		go func() { ended <- p.PublishAndAck(deadline(t), d, result("kept", "2")) }()
		wait.For(t, "the second result", func() bool {
			info, err := c.Inspect(deadline(t), "kept")
			return err == nil && info.Messages == 2
		})
		between.Cut()
		if err := await(t, ended, "the transaction's end"); !errors.Is(err, client.ErrUnconfirmed) {
			t.Errorf("PublishAndAck without an answer: %v, want ErrUnconfirmed", err)
		}
	})
	wantBodies(t, c, "q", "[]")
}

func TestAStoredAckSurvivesItsLeader(t *testing.T) {
	t.Parallel()
	cluster := mirrormqtest.StartCluster(t)
	c := dial(t, cluster.URL(), logged(t))
	declare(t, c, client.Queue{Name: "q"})
	publish(t, c, "q", "1", "2")
	leader := cluster.Leader("q")
	withDelivery(t, dial(t, leader.URL(), quick()), "q", client.ConsumerConfig{}, func(d *client.Delivery) {
		testsupport.Must(t, d.AckAndWait(deadline(t)))
		leader.Kill()
	})
	if d := next(t, c, "q"); string(d.Body) != "2" {
		t.Errorf("BROKEN PROMISE: the next message is %s, want 2", d.Body)
	}
}

// No queue deduplicates here, and the client's own broker lives.
func TestResultsAreStoredOnceWhenALeaderDies(t *testing.T) {
	t.Parallel()
	cluster := mirrormqtest.StartCluster(t)
	declare(t, dial(t, cluster.URL(), quick()), client.Queue{Name: "q"}, client.Queue{Name: "kept"}, client.Queue{Name: "other"})
	leader := cluster.Leader("kept")
	survivors := slices.DeleteFunc(cluster.Brokers(), func(b *mirrormqtest.Broker) bool { return b == leader })
	c := dial(t, survivors[0].URL(), logged(t))
	want := []string{"1", "2", "3", "4", "5", "6", "7", "8"}
	publish(t, c, "q", want...)
	p, begun := producer(t, c, client.ProducerConfig{}), make(chan struct{})
	var once sync.Once
	consume(t, c, "q", client.ConsumerConfig{Concurrency: 3}, func(ctx context.Context, d *client.Delivery) error {
		once.Do(func() { close(begun) })
		return p.PublishAndAck(ctx, d, result("kept", string(d.Body)), result("other", string(d.Body)))
	})
	await(t, begun, "the first transaction")
	leader.Kill()
	cluster.WaitIdle("q")
	if stats := c.Stats(); stats.Reconnects > 0 {
		t.Skipf("the machine is so busy that the client has lost its broker: %+v", stats)
	}
	for _, queue := range []string{"kept", "other"} {
		all := take(t, c, queue)
		slices.SortFunc(all, func(a, b client.Delivery) int { return bytes.Compare(a.Body, b.Body) })
		if got := bodies(all); got != fmt.Sprint(want) {
			t.Errorf("BROKEN PROMISE: %s holds %s, want %v", queue, got, want)
		}
	}
}

func TestTheBrokerRefusesAWrongReceipt(t *testing.T) {
	t.Parallel()
	url := mirrormqtest.Start(t).URL()
	c := dial(t, url, quick())
	declare(t, c, client.Queue{Name: "q"}, client.Queue{Name: "other"})
	publish(t, c, "q", "1")
	conn, err := amqp091.Dial(url)
	testsupport.Must(t, err)
	defer conn.Close()
	open := func() *amqp091.Channel {
		ch, err := conn.Channel()
		testsupport.Must(t, err)
		return ch
	}
	holder := open()
	_, _, err = holder.Get("q", false)
	testsupport.Must(t, err)
	receipt, err := holder.QueueDeclarePassive("amq.mirrormq.receipt", false, false, false, false, client.Headers{"delivery-tag": 1})
	testsupport.Must(t, err)
	ack := func(ch *amqp091.Channel, queue, receipt string) error {
		_, err := ch.QueueDeclarePassive("amq.mirrormq.ack", false, false, false, false, client.Headers{"queue": queue, "receipt": receipt})
		return err
	}
	inTx := func() *amqp091.Channel {
		ch := open()
		testsupport.Must(t, ch.Tx())
		return ch
	}
	unknown := inTx() // No message has this id.
	testsupport.Must(t, errors.Join(ack(unknown, "q", receipt.Name+"fffffffffffffff"), unknown.TxCommit()))
	twice := inTx()
	testsupport.Must(t, errors.Join(ack(twice, "q", receipt.Name), twice.TxRollback(), twice.TxCommit(), ack(twice, "q", receipt.Name)))
	for what, err := range map[string]error{
		"no transaction": ack(open(), "q", receipt.Name), "another queue": ack(inTx(), "other", receipt.Name),
		"no receipt": ack(inTx(), "q", ""), "a huge id": ack(inTx(), "q", receipt.Name+"ffffffffffffffff"), "a second one": ack(twice, "q", receipt.Name),
	} {
		if refused, is := errors.AsType[*client.BrokerError](err); !is || refused.Code != 406 {
			t.Errorf("%s: %v, want 406", what, err)
		}
	}
	testsupport.Must(t, holder.Close())
	wantBodies(t, c, "q", "[1]")
}

func TestAConfirmTellsADuplicate(t *testing.T) {
	t.Parallel()
	url := mirrormqtest.Start(t).URL()
	c := dial(t, url, logged(t))
	declare(t, c, client.Queue{Name: "stream", Type: client.StreamQueue, Deduplication: &client.Deduplication{}},
		client.Queue{Name: "memory", Transient: true, Deduplication: &client.Deduplication{}}, // This one is in another group.
		client.Binding{Exchange: "amq.fanout", Queue: "stream"}, client.Binding{Exchange: "amq.fanout", Queue: "memory"})
	for i, config := range []client.ProducerConfig{{}, {NotIdempotent: true}} {
		p := producer(t, c, config)
		var confirmations []client.Confirmation
		for _, to := range [][3]string{{"", "stream", "a"}, {"", "stream", "a"}, {"", "stream", "b"}, {"amq.fanout", "", "a"}, {"amq.fanout", "", "a"}} {
			key := fmt.Sprint(to[2], i)
			confirmation, err := p.PublishAsync(deadline(t), client.Message{Exchange: to[0], RoutingKey: to[1], DeduplicationKey: key, Body: []byte(key)})
			testsupport.Must(t, err)
			confirmations = append(confirmations, confirmation)
		}
		var got []bool
		for _, confirmation := range confirmations {
			testsupport.Must(t, confirmation.Wait(deadline(t)))
			got = append(got, confirmation.Duplicate())
		}
		if want := "[false true false false true]"; fmt.Sprint(got) != want {
			t.Errorf("%+v: the duplicates are %v, want %s", config, got, want)
		}
	}
	stored := ""
	for r, err := range c.Read(deadline(t), "stream", client.ReaderConfig{From: client.First(), UntilEnd: true}) {
		testsupport.Must(t, err)
		stored += string(r.Body)
	}
	if stored != "a0b0a1b1" {
		t.Errorf("the stream holds %s, want a0b0a1b1", stored)
	}

	conn, err := amqp091.Dial(url)
	testsupport.Must(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	testsupport.Must(t, err)
	testsupport.Must(t, ch.Confirm(false))
	returns := ch.NotifyReturn(make(chan amqp091.Return, 1))
	confirmation, err := ch.PublishWithDeferredConfirm("", "stream", true, false, amqp091.Publishing{Headers: client.Headers{"x-deduplication-header": "a0"}})
	if err != nil || !confirmation.Wait() || len(returns) > 0 {
		t.Errorf("another client's duplicate has the error %v and %d returns, want only a confirm", err, len(returns))
	}
}
