package management

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// drainQueue gets all messages of a queue.
func drainQueue(t testing.TB, ch *amqp091.Channel, queue string) (all []bt.Message) {
	t.Helper()
	for {
		d, ok, err := ch.Get(queue, true)
		bt.Must(t, err)
		if !ok {
			return all
		}
		all = append(all, bt.Message{Publishing: amqp091.Publishing{
			Headers: d.Headers, ContentType: d.ContentType, ContentEncoding: d.ContentEncoding, DeliveryMode: d.DeliveryMode, Priority: d.Priority,
			CorrelationId: d.CorrelationId, ReplyTo: d.ReplyTo, Expiration: d.Expiration, MessageId: d.MessageId, Timestamp: d.Timestamp,
			Type: d.Type, UserId: d.UserId, AppId: d.AppId, Body: d.Body,
		}, Redelivered: d.Redelivered, Exchange: d.Exchange, Key: d.RoutingKey})
	}
}

func bodiesOf(all []bt.Message) (bodies []string) {
	for _, m := range all {
		bodies = append(bodies, string(m.Body))
	}
	return bodies
}

// Each group has only one replica, so the backup reads at least one group from another broker.
func TestBackupOfQueuesThatMoveInOppositeDirections(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 2, func(c *broker.Config) { c.Groups, c.Copies = 2, 1 })
	b := c.Brokers["b1"]
	c.Eventually("the format level to rise", func() bool { return c.Status("b1").FormatLevel >= 4 })
	client, queues := bt.NewClient(t, b), strings.Fields("a b c d")
	for _, queue := range queues {
		client.Declare(queue, amqp091.Table{"x-queue-master-locator": "min-masters"})
		client.PublishConfirmed(queue, bt.Texts("unacked ready")...)
		_, _, err := client.Get(queue, false)
		bt.Must(t, err)
	}
	other := slices.IndexFunc(queues, func(q string) bool { return bt.GroupOf(t, b, q) != bt.GroupOf(t, b, "a") })
	if other < 0 {
		t.Fatal("all queues are in the same group, want queues in both groups")
	}
	for _, queue := range []string{"a", queues[other]} {
		c.Post("b1", "move", map[string]any{"vhost": "/", "queue": queue, "group": 3 - bt.GroupOf(t, b, queue)}, 200)
		d, _, err := client.Get(queue, false) // This waits until the ready message has arrived in the new group.
		bt.Must(t, err)
		bt.Must(t, d.Nack(false, true))
	}
	for _, queue := range queues {
		client.PublishConfirmed(queue, bt.Texts("later")...)
	}
	var saved []byte
	c.Eventually("the former groups to remove the messages that they have passed on", func() bool {
		saved = bt.BackupOf(t, b, "")
		return bt.ValueOf[*backupfile.Reader](t)(backupfile.NewReader(bytes.NewReader(saved))).Head.Messages <= uint64(3*len(queues))
	})
	restored, _ := bt.StartBroker(t)
	bt.RestoreTo(t, restored, "", saved, 200)
	for _, queue := range queues {
		bt.NewClient(t, restored).ExpectQueue(queue, "unacked ready later")
	}
}

// Each of the three groups has only one replica, so the backup must read two of them from other brokers.
// The backup is restored into a cluster of a different size.
func TestBackupRestoresDefinitionsAndMessages(t *testing.T) {
	t.Parallel()
	c := bt.StartCluster(t, 3, func(c *broker.Config) { c.Groups, c.Copies = 3, 1 })
	b1 := c.Brokers["b1"]
	bt.Request(t, b1, bt.Guest, "PUT", "vhosts/v", `{"description":"of v","default_queue_type":"quorum"}`, 201)
	bt.Request(t, b1, bt.Guest, "PUT", "users/u", `{"password":"u","tags":"monitoring"}`, 201)
	bt.Request(t, b1, bt.Guest, "PUT", "permissions/v/u", `{"configure":"^c","write":".*","read":"^r"}`, 201)
	connection := bt.Dial(t, c.Address("b2"))
	ch := bt.OpenChannel(t, connection)
	declare := func(name string, durable, exclusive bool, arguments amqp091.Table) {
		t.Helper()
		bt.ValueOf[amqp091.Queue](t)(ch.QueueDeclare(name, durable, false, exclusive, false, arguments))
	}
	declare("plain", true, false, nil)
	declare("ranked", true, false, amqp091.Table{"x-max-priority": int32(5)})
	declare("aging", true, false, amqp091.Table{"x-message-ttl": int64(3_600_000), "x-dead-letter-exchange": "x"})
	declare("full", true, false, amqp091.Table{"x-max-length": int32(2), "x-overflow": "reject-publish"})
	declare("empty", true, false, amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": int32(9)})
	declare("mine", false, true, nil)
	for _, err := range []error{
		ch.ExchangeDeclare("x", "headers", true, false, false, false, amqp091.Table{"alternate-exchange": "amq.fanout"}),
		ch.QueueBind("plain", "", "x", false, amqp091.Table{"x-match": "any", "n": int16(7), "list": []any{"a", true}}),
		ch.QueueBind("aging", "", "x", false, amqp091.Table{"x-match": "any", "n": int16(7)}),
		ch.ExchangeBind("x", "k", "amq.topic", false, nil), ch.QueueBind("mine", "", "amq.fanout", false, nil),
		ch.Confirm(false),
	} {
		bt.Must(t, err)
	}
	publish := func(exchange, key string, p amqp091.Publishing) {
		t.Helper()
		confirm := bt.ValueOf[*amqp091.DeferredConfirmation](t)(ch.PublishWithDeferredConfirm(exchange, key, false, false, p))
		if !confirm.Wait() {
			t.Fatal("a publish was refused")
		}
	}
	full := amqp091.Publishing{
		Headers: amqp091.Table{"n": int16(7), "deep": amqp091.Table{"f": 1.5, "b": []byte{0, 1}}}, ContentType: "text/plain", ContentEncoding: "none", DeliveryMode: 2, Priority: 3,
		CorrelationId: "c", ReplyTo: "r", MessageId: "m", Timestamp: time.Unix(1e9, 0), Type: "t", UserId: "guest", AppId: "a", Body: []byte("to two"),
	}
	publish("x", "some.key", full)
	for i := range 6 {
		publish("", "ranked", amqp091.Publishing{Priority: uint8(i % 3), Body: []byte(strconv.Itoa(i))})
		publish("", "plain", amqp091.Publishing{Body: []byte(strconv.Itoa(i)), Expiration: "7200000"})
	}
	large := bytes.Repeat([]byte("0123456789"), 300_000)
	publish("", "plain", amqp091.Publishing{Body: large})
	publish("", "full", amqp091.Publishing{Body: []byte("1")})
	publish("", "full", amqp091.Publishing{Body: []byte("2")})
	// One message is unacked, and one was requeued.
	first, _, err := ch.Get("ranked", false)
	bt.Must(t, err)
	bt.Must(t, first.Nack(false, true))
	_, _, err = ch.Get("full", false)
	bt.Must(t, err)

	saved := bt.BackupOf(t, b1, "")
	definitions := func(b *broker.Broker) string { return bt.Request(t, b, bt.Guest, "GET", "definitions", "", 200) }
	before := definitions(b1)
	other := bt.StartCluster(t, 1, func(c *broker.Config) { c.Groups = 2 })
	target := other.Brokers["b1"]
	answer := bt.RestoreTo(t, target, "", saved, 200)
	if !strings.Contains(answer, `"queues":5,`) || !strings.Contains(answer, `"messages":17,`) {
		t.Errorf("the restore answered %s, want 5 queues and 17 messages", answer)
	}
	if after := definitions(target); after != before {
		t.Errorf("the definitions differ:\nbefore %s\nafter  %s", before, after)
	}
	bt.AsUser(t, other.Address("b1"), "u", "v")
	restored := bt.OpenChannel(t, bt.Dial(t, other.Address("b1")))
	plain := drainQueue(t, restored, "plain")
	if len(plain) != 8 || !reflect.DeepEqual(plain[0], bt.Message{Publishing: full, Exchange: "x", Key: "some.key"}) || !bytes.Equal(plain[7].Body, large) || plain[1].Expiration != "7200000" {
		t.Errorf(bt.BrokenPromise+"queue 'plain' has %d messages, the first is %+v; want the 8 published messages unchanged", len(plain), plain[0])
	}
	ranked := drainQueue(t, restored, "ranked")
	if bodies := bodiesOf(ranked); !slices.Equal(bodies, []string{"2", "5", "1", "4", "0", "3"}) || !ranked[0].Redelivered {
		t.Errorf(bt.BrokenPromise+"queue 'ranked' has the bodies %q, and Redelivered of the first message is %v; want 2 5 1 4 0 3 and true", bodies, ranked[0].Redelivered)
	}
	if all := drainQueue(t, restored, "full"); len(all) != 2 || !all[0].Redelivered {
		t.Errorf(bt.BrokenPromise+"queue 'full' has %+v, want 2 messages, the first redelivered", all)
	}
	if all := drainQueue(t, restored, "aging"); len(all) != 1 || string(all[0].Body) != "to two" {
		t.Errorf(bt.BrokenPromise+"queue 'aging' has %+v, want only the message 'to two'", all)
	}

	// Restore a single queue into the cluster that already has the other queues.
	one := bt.BackupOf(t, c.Brokers["b3"], "?vhost=%2f&queue=ranked")
	if answer := bt.RestoreTo(t, target, "", one, 200); !strings.Contains(answer, `"messages":6,`) || !strings.Contains(answer, `"users":0,`) {
		t.Errorf("restoring one queue answered %s, want 6 messages and no users", answer)
	}
	if answer := bt.RestoreTo(t, target, "", saved, 409); !strings.Contains(answer, `queue \"ranked\" in vhost \"/\" has 6 messages`) {
		t.Errorf("restoring into a non-empty queue answered %s, want a refusal that names the queue", answer)
	}
	if answer := bt.RestoreTo(t, target, "?append=true&vhost=%2f&queue=ranked", saved, 200); !strings.Contains(answer, `"messages":6,`) {
		t.Errorf("an appending restore answered %s, want 6 messages", answer)
	}
	if all := drainQueue(t, restored, "ranked"); len(all) != 12 {
		t.Errorf(bt.BrokenPromise+"queue 'ranked' has %d messages, want 12", len(all))
	}
}

func TestConflictingRestoreChangesNothing(t *testing.T) {
	t.Parallel()
	from, to := bt.StartCluster(t, 1).Brokers["b1"], bt.StartCluster(t, 1).Brokers["b1"]
	for _, b := range []*broker.Broker{from, to} {
		bt.Request(t, b, bt.Guest, "PUT", "users/u", `{"password":"u","tags":""}`, 201) // Each broker salts the password differently, so the two users conflict.
		bt.Request(t, b, bt.Guest, "PUT", "exchanges/%2f/same", `{"type":"topic","durable":true}`, 201)
	}
	bt.Request(t, from, bt.Guest, "PUT", "exchanges/%2f/x", `{"type":"topic","durable":true}`, 201)
	bt.Request(t, to, bt.Guest, "PUT", "exchanges/%2f/x", `{"type":"direct","durable":true}`, 201)
	bt.Request(t, from, bt.Guest, "PUT", "queues/%2f/q", `{"durable":true,"arguments":{"x-max-length":5}}`, 201)
	bt.Request(t, to, bt.Guest, "PUT", "queues/%2f/q", `{"durable":true}`, 201)
	bt.Request(t, from, bt.Guest, "PUT", "queues/%2f/new", `{"durable":true}`, 201)
	saved := bt.BackupOf(t, from, "")
	before := bt.Request(t, to, bt.Guest, "GET", "definitions", "", 200)
	answer := bt.RestoreTo(t, to, "", saved, 409)
	for _, name := range []string{"exchange 'x'", "queue 'q'", `user \"u\"`} {
		testsupport.ExpectText(t, "the refusal", answer, name)
	}
	if after := bt.Request(t, to, bt.Guest, "GET", "definitions", "", 200); after != before {
		t.Errorf("the definitions changed:\nbefore %s\nafter  %s", before, after)
	}
	bt.RestoreTo(t, to, "?vhost=nowhere", saved, 404)
	bt.RestoreTo(t, to, "?vhost=%2f&queue=nowhere", saved, 404)
	bt.Request(t, from, bt.Guest, "GET", "backup?vhost=nowhere", "", 404)
	bt.Request(t, from, bt.Guest, "GET", "backup?vhost=%2f&queue=nowhere", "", 404)
	testsupport.ExpectText(t, "the refusal", bt.RestoreTo(t, to, "", []byte("something else"), 400), backupfile.ErrNoBackup.Error())
}

// If a restore finds damage in the backup, the restore deletes the queues that it has created. So the
// restore can be retried with an intact file.
func TestFailedRestoreCanBeRetried(t *testing.T) {
	t.Parallel()
	from, to := bt.StartCluster(t, 1).Brokers["b1"], bt.StartCluster(t, 1)
	ch := bt.OpenChannel(t, bt.Dial(t, from.AMQPAddr().String()))
	bt.DeclareQueue(t, ch, "q", nil)
	for range 30 {
		bt.PublishConfirmed(t, ch, "q", bytes.Repeat([]byte("x"), 100_000))
	}
	saved := bt.BackupOf(t, from, "")
	for _, bad := range [][]byte{saved[:len(saved)-1], saved[:len(saved)/2], append(bytes.Clone(saved[:len(saved)-20]), make([]byte, 20)...)} {
		answer := bt.RestoreTo(t, to.Brokers["b1"], "", bad, 400)
		testsupport.ExpectText(t, "the restore", answer, "the queues that the restore created were deleted")
		if left := bt.Request(t, to.Brokers["b1"], bt.Guest, "GET", "queues", "", 200); left != "[]" {
			t.Errorf("the queues are %s, want none", left)
		}
	}
	bt.RestoreTo(t, to.Brokers["b1"], "", saved, 200)
	if all := drainQueue(t, bt.OpenChannel(t, bt.Dial(t, to.Address("b1"))), "q"); len(all) != 30 {
		t.Errorf(bt.BrokenPromise+"%d messages were restored, want 30", len(all))
	}
}

// A fanout exchange puts each message into two queues with a single log entry, and a consumer reads
// one of the queues in order. So in any consistent state, the last message of both queues is the same,
// and neither queue has a gap.
func TestBackupUnderLoadIsConsistent(t *testing.T) {
	t.Parallel()
	c := bt.StartCluster(t, 3, func(c *broker.Config) { c.Groups = 1 })
	setup := bt.OpenChannel(t, bt.Dial(t, c.Address("b1")))
	for _, q := range []string{"taken", "kept"} {
		bt.DeclareQueue(t, setup, q, nil)
		bt.Must(t, setup.QueueBind(q, "", "amq.fanout", false, nil))
	}
	var clients sync.WaitGroup
	stop := make(chan struct{})
	published := make(chan int, 1) // the number of confirmed publishes
	published <- 0
	publisher := bt.OpenChannel(t, bt.Dial(t, c.Address("b2")))
	bt.Must(t, publisher.Confirm(false))
	clients.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
			}
			confirm, err := publisher.PublishWithDeferredConfirm("amq.fanout", "", false, false, amqp091.Publishing{Body: []byte(strconv.Itoa(i))})
			if err != nil || !confirm.Wait() {
				t.Errorf("publish %v was not confirmed: %v", i, err)
				return
			}
			<-published
			published <- i + 1
		}
	})
	consumer := bt.OpenChannel(t, bt.Dial(t, c.Address("b3")))
	deliveries := bt.ValueOf[<-chan amqp091.Delivery](t)(consumer.Consume("taken", "taker", false, false, false, false, nil))
	clients.Go(func() {
		for d := range deliveries {
			if err := d.Ack(false); err != nil {
				t.Error(err)
			}
		}
	})
	last := 0
	for round := range 12 {
		atLeast := <-published
		published <- atLeast
		queues := numbersIn(t, bt.BackupOf(t, c.Brokers[c.Names[round%3]], ""))
		taken, kept := queues["taken"], queues["kept"]
		if len(kept) < atLeast || len(kept) < last || (len(kept) > 0 && kept[0] != 0) {
			t.Errorf(bt.BrokenPromise+"queue 'kept' has %d messages, want at least the %d confirmed before the backup", len(kept), atLeast)
		}
		if len(taken) > 0 && taken[len(taken)-1] != len(kept)-1 {
			t.Errorf(bt.BrokenPromise+"one queue ends with message %d and the other with %d, want the same", taken[len(taken)-1], len(kept)-1)
		}
		for name, numbers := range queues {
			for i := range numbers {
				if numbers[i] != numbers[0]+i {
					t.Fatalf(bt.BrokenPromise+"queue %s has message %d after %d, want consecutive numbers", name, numbers[i], numbers[i-1])
				}
			}
		}
		last = len(kept)
	}
	close(stop)
	bt.Must(t, consumer.Cancel("taker", false)) // An ack on a closed channel would end the connection.
	clients.Wait()
}

// numbersIn returns the bodies in each queue of a backup, as numbers.
func numbersIn(t testing.TB, saved []byte) map[string][]int {
	t.Helper()
	r := bt.ValueOf[*backupfile.Reader](t)(backupfile.NewReader(bytes.NewReader(saved)))
	queues := make(map[string][]int)
	var m backupfile.Message
	for {
		err := r.Next(&m)
		if errors.Is(err, io.EOF) {
			return queues
		} else if err != nil {
			t.Fatal(err)
		}
		n := bt.ValueOf[int](t)(strconv.Atoi(string(bt.ValueOf[entry.Content](t)(entry.ParseContent(m.Content)).Body)))
		for _, copied := range m.Copies {
			name := r.Topology.QueueByID(copied.Queue).Name
			queues[name] = append(queues[name], n)
		}
	}
}

// Random client operations are checked against a model: a list of bodies for each queue.
func TestRandomBacklogsAreRestoredInOrder(t *testing.T) {
	t.Parallel()
	from := bt.StartCluster(t, 2, func(c *broker.Config) { c.Groups, c.Copies = 3, 1 })
	random := rand.New(rand.NewPCG(1, 2))
	model := make(map[string][]string)
	ch := bt.OpenChannel(t, bt.Dial(t, from.Address("b1")))
	for i := range 6 {
		name := fmt.Sprint("q", i)
		bt.DeclareQueue(t, ch, name, nil)
		model[name] = nil
	}
	for i := range bt.Size(600, 150) {
		name := fmt.Sprint("q", random.IntN(6))
		if random.IntN(3) > 0 {
			body := strings.Repeat(strconv.Itoa(i), 1+random.IntN(300))
			bt.PublishConfirmed(t, ch, name, []byte(body))
			model[name] = append(model[name], body)
			continue
		}
		d, ok, err := ch.Get(name, false)
		if err != nil || ok != (len(model[name]) > 0) {
			t.Fatalf(bt.BrokenPromise+"get from %s: found %v, error %v; the model has %d messages", name, ok, err, len(model[name]))
		}
		switch {
		case !ok:
		case random.IntN(2) == 0:
			bt.Must(t, d.Nack(false, true))
		default:
			bt.Must(t, d.Ack(false))
			model[name] = model[name][1:]
		}
	}
	bt.ValueOf[amqp091.Queue](t)(ch.QueueDeclarePassive("q0", true, false, false, false, nil)) // This round trip ensures that the acks have arrived.
	saved := bt.BackupOf(t, from.Brokers["b2"], "")
	to := bt.StartCluster(t, 3, func(c *broker.Config) { c.Groups, c.Copies = 5, 1 })
	bt.RestoreTo(t, to.Brokers["b3"], "", saved, 200)
	restored := bt.OpenChannel(t, bt.Dial(t, to.Address("b2")))
	for name, want := range model {
		if bodies := bodiesOf(drainQueue(t, restored, name)); !slices.Equal(bodies, want) {
			t.Errorf(bt.BrokenPromise+"queue %s has %d messages, want the model's %d in order", name, len(bodies), len(want))
		}
	}
}
