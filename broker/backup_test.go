package broker

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/admin"
	"github.com/mirrormq/mirrormq/internal/backup"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// backupOf downloads a backup from a broker over HTTP.
func backupOf(t testing.TB, b *Broker, query string) []byte {
	t.Helper()
	return []byte(order(t, b, asGuest, http.MethodGet, "backup"+query, "", 200))
}

// restoreTo restores a backup to a broker over HTTP.
func restoreTo(t testing.TB, b *Broker, query string, saved []byte, code int) string {
	t.Helper()
	return order(t, b, asGuest, http.MethodPost, "restore"+query, string(saved), code)
}

func oneCopy(groups int) func(*Config) {
	return func(c *Config) { c.Groups, c.Copies = groups, 1 }
}

// got is a message as a client sees it.
type got struct {
	amqp091.Publishing
	redelivered   bool
	exchange, key string
}

// drainQueue gets all messages of a queue.
func drainQueue(t testing.TB, ch *amqp091.Channel, queue string) (all []got) {
	t.Helper()
	for {
		d, ok, err := ch.Get(queue, true)
		if err != nil {
			t.Fatal(err)
		}
		if !ok {
			return all
		}
		all = append(all, got{amqp091.Publishing{
			Headers: d.Headers, ContentType: d.ContentType, ContentEncoding: d.ContentEncoding, DeliveryMode: d.DeliveryMode, Priority: d.Priority,
			CorrelationId: d.CorrelationId, ReplyTo: d.ReplyTo, Expiration: d.Expiration, MessageId: d.MessageId, Timestamp: d.Timestamp,
			Type: d.Type, UserId: d.UserId, AppId: d.AppId, Body: d.Body,
		}, d.Redelivered, d.Exchange, d.RoutingKey})
	}
}

func bodiesOf(all []got) (bodies []string) {
	for _, m := range all {
		bodies = append(bodies, string(m.Body))
	}
	return bodies
}

func valueOf[T any](t testing.TB) func(v T, err error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// Each group has one copy, so two of the three groups are read from other brokers. The target
// cluster has a different size.
func TestABackupBringsEverythingBack(t *testing.T) {
	c := startCluster(t, 3, overHTTP, oneCopy(3))
	b1 := c.brokers["b1"]
	order(t, b1, asGuest, "PUT", "vhosts/v", `{"description":"of v","default_queue_type":"quorum"}`, 201)
	order(t, b1, asGuest, "PUT", "users/u", `{"password":"u","tags":"monitoring"}`, 201)
	order(t, b1, asGuest, "PUT", "permissions/v/u", `{"configure":"^c","write":".*","read":"^r"}`, 201)
	connection := dial(t, c.address("b2"))
	ch := openChannel(t, connection)
	declare := func(name string, durable, exclusive bool, arguments amqp091.Table) {
		t.Helper()
		valueOf[amqp091.Queue](t)(ch.QueueDeclare(name, durable, false, exclusive, false, arguments))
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
		if err != nil {
			t.Fatal(err)
		}
	}
	publish := func(exchange, key string, p amqp091.Publishing) {
		t.Helper()
		confirm := valueOf[*amqp091.DeferredConfirmation](t)(ch.PublishWithDeferredConfirm(exchange, key, false, false, p))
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
	if err != nil {
		t.Fatal(err)
	}
	if err := first.Nack(false, true); err != nil {
		t.Fatal(err)
	}
	if _, _, err := ch.Get("full", false); err != nil {
		t.Fatal(err)
	}

	saved := backupOf(t, b1, "")
	definitions := func(b *Broker) string { return order(t, b, asGuest, "GET", "definitions", "", 200) }
	before := definitions(b1)
	other := startCluster(t, 1, overHTTP, func(c *Config) { c.Groups = 2 })
	target := other.brokers["b1"]
	answer := restoreTo(t, target, "", saved, 200)
	if !strings.Contains(answer, `"queues":5,`) || !strings.Contains(answer, `"messages":17,`) {
		t.Errorf("the restore answered %s, want 5 queues and 17 messages", answer)
	}
	if after := definitions(target); after != before {
		t.Errorf("the definitions differ:\nbefore %s\nafter  %s", before, after)
	}
	asUser(t, other.address("b1"), "u", "v")
	restored := openChannel(t, dial(t, other.address("b1")))
	plain := drainQueue(t, restored, "plain")
	if len(plain) != 8 || !reflect.DeepEqual(plain[0], got{full, false, "x", "some.key"}) || !bytes.Equal(plain[7].Body, large) || plain[1].Expiration != "7200000" {
		t.Errorf("plain has %d messages, first %+v; want the 8 published messages unchanged", len(plain), plain[0])
	}
	ranked := drainQueue(t, restored, "ranked")
	if bodies := bodiesOf(ranked); !slices.Equal(bodies, []string{"2", "5", "1", "4", "0", "3"}) || !ranked[0].redelivered {
		t.Errorf("ranked: %q, redelivered %v; want 2 5 1 4 0 3, the first redelivered", bodies, ranked[0].redelivered)
	}
	if all := drainQueue(t, restored, "full"); len(all) != 2 || !all[0].redelivered {
		t.Errorf("queue full has %+v, want 2 messages, the first redelivered", all)
	}
	if all := drainQueue(t, restored, "aging"); len(all) != 1 || string(all[0].Body) != "to two" {
		t.Errorf("queue aging has %+v, want only the message 'to two'", all)
	}

	// Restore a single queue into the cluster that has the other queues.
	one := backupOf(t, c.brokers["b3"], "?vhost=%2f&queue=ranked")
	if answer := restoreTo(t, target, "", one, 200); !strings.Contains(answer, `"messages":6,`) || !strings.Contains(answer, `"users":0,`) {
		t.Errorf("restoring one queue answered %s, want 6 messages and no users", answer)
	}
	if answer := restoreTo(t, target, "", saved, 409); !strings.Contains(answer, `queue \"ranked\" in vhost \"/\" has 6 messages`) {
		t.Errorf("restoring into a non-empty queue answered %s, want a refusal that names it", answer)
	}
	if answer := restoreTo(t, target, "?append=true&vhost=%2f&queue=ranked", saved, 200); !strings.Contains(answer, `"messages":6,`) {
		t.Errorf("an appending restore answered %s, want 6 messages", answer)
	}
	if all := drainQueue(t, restored, "ranked"); len(all) != 12 {
		t.Errorf("ranked has %d messages, want 12", len(all))
	}
}

func TestARestoreChangesNothingWhereSomethingIsDifferent(t *testing.T) {
	from, to := startCluster(t, 1, overHTTP).brokers["b1"], startCluster(t, 1, overHTTP).brokers["b1"]
	for _, b := range []*Broker{from, to} {
		order(t, b, asGuest, "PUT", "users/u", `{"password":"u","tags":""}`, 201) // With another salt.
		order(t, b, asGuest, "PUT", "exchanges/%2f/same", `{"type":"topic","durable":true}`, 201)
	}
	order(t, from, asGuest, "PUT", "exchanges/%2f/x", `{"type":"topic","durable":true}`, 201)
	order(t, to, asGuest, "PUT", "exchanges/%2f/x", `{"type":"direct","durable":true}`, 201)
	order(t, from, asGuest, "PUT", "queues/%2f/q", `{"durable":true,"arguments":{"x-max-length":5}}`, 201)
	order(t, to, asGuest, "PUT", "queues/%2f/q", `{"durable":true}`, 201)
	order(t, from, asGuest, "PUT", "queues/%2f/new", `{"durable":true}`, 201)
	saved := backupOf(t, from, "")
	before := order(t, to, asGuest, "GET", "definitions", "", 200)
	answer := restoreTo(t, to, "", saved, 409)
	for _, name := range []string{"exchange 'x'", "queue 'q'", `user \"u\"`} {
		if !strings.Contains(answer, name) {
			t.Errorf("%s is missing in %s", name, answer)
		}
	}
	if after := order(t, to, asGuest, "GET", "definitions", "", 200); after != before {
		t.Errorf("the definitions changed:\nbefore %s\nafter  %s", before, after)
	}
	restoreTo(t, to, "?vhost=nowhere", saved, 404)
	restoreTo(t, to, "?vhost=%2f&queue=nowhere", saved, 404)
	order(t, from, asGuest, "GET", "backup?vhost=nowhere", "", 404)
	order(t, from, asGuest, "GET", "backup?vhost=%2f&queue=nowhere", "", 404)
	if answer := restoreTo(t, to, "", []byte("something else"), 400); !strings.Contains(answer, backup.ErrNoBackup.Error()) {
		t.Errorf("the restore answered %s, want %v", answer, backup.ErrNoBackup)
	}
}

// A restore that finds damage deletes the queues that it created, so it can be retried with an
// intact file.
func TestARestoreThatBreaksOffCanBeTriedAgain(t *testing.T) {
	from, to := startCluster(t, 1, overHTTP).brokers["b1"], startCluster(t, 1, overHTTP)
	ch := openChannel(t, dial(t, from.AMQPAddr().String()))
	valueOf[amqp091.Queue](t)(ch.QueueDeclare("q", true, false, false, false, nil))
	for range 30 {
		publishSafely(t, ch, "q", bytes.Repeat([]byte("x"), 100_000))
	}
	saved := backupOf(t, from, "")
	for _, bad := range [][]byte{saved[:len(saved)-1], saved[:len(saved)/2], append(bytes.Clone(saved[:len(saved)-20]), make([]byte, 20)...)} {
		answer := restoreTo(t, to.brokers["b1"], "", bad, 400)
		if !strings.Contains(answer, "the queues that were made are deleted again") {
			t.Errorf("the restore answered %s, want it to say that its queues were deleted", answer)
		}
		if left := order(t, to.brokers["b1"], asGuest, "GET", "queues", "", 200); left != "[]" {
			t.Errorf("the queues are %s, want none", left)
		}
	}
	restoreTo(t, to.brokers["b1"], "", saved, 200)
	if all := drainQueue(t, openChannel(t, dial(t, to.address("b1"))), "q"); len(all) != 30 {
		t.Errorf("%d messages were restored, want 30", len(all))
	}
}

// publishSafely publishes a message and waits for its confirm.
func publishSafely(t testing.TB, ch *amqp091.Channel, queue string, body []byte) {
	t.Helper()
	if err := ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	confirm := valueOf[*amqp091.DeferredConfirmation](t)(ch.PublishWithDeferredConfirm("", queue, false, false, amqp091.Publishing{DeliveryMode: 2, Body: body}))
	if !confirm.Wait() {
		t.Fatal("a publish was refused")
	}
}

// A fanout puts each message into two queues in one entry, and one consumer takes them in order. So
// in any consistent state both queues end with the same message and have no gap.
func TestABackupUnderLoadIsAStateThatThereWas(t *testing.T) {
	c := startCluster(t, 3, overHTTP, func(c *Config) { c.Groups = 1 })
	setup := openChannel(t, dial(t, c.address("b1")))
	for _, q := range []string{"taken", "kept"} {
		valueOf[amqp091.Queue](t)(setup.QueueDeclare(q, true, false, false, false, nil))
		if err := setup.QueueBind(q, "", "amq.fanout", false, nil); err != nil {
			t.Fatal(err)
		}
	}
	var clients sync.WaitGroup
	stop := make(chan struct{})
	published := make(chan int, 1) // How many are confirmed.
	published <- 0
	publisher := openChannel(t, dial(t, c.address("b2")))
	if err := publisher.Confirm(false); err != nil {
		t.Fatal(err)
	}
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
	consumer := openChannel(t, dial(t, c.address("b3")))
	deliveries := valueOf[<-chan amqp091.Delivery](t)(consumer.Consume("taken", "", false, false, false, false, nil))
	clients.Go(func() {
		for d := range deliveries {
			if err := d.Ack(false); err != nil && !errors.Is(err, amqp091.ErrClosed) {
				t.Error(err)
			}
		}
	})
	last := 0
	for round := range 12 {
		atLeast := <-published
		published <- atLeast
		queues := numbersIn(t, backupOf(t, c.brokers[c.names[round%3]], ""))
		taken, kept := queues["taken"], queues["kept"]
		if len(kept) < atLeast || len(kept) < last || len(kept) > 0 && kept[0] != 0 {
			t.Errorf("kept has %d messages, and %d were confirmed before", len(kept), atLeast)
		}
		if len(taken) > 0 && taken[len(taken)-1] != len(kept)-1 {
			t.Errorf("one queue ends with %d, the other with %d", taken[len(taken)-1], len(kept)-1)
		}
		for name, numbers := range queues {
			for i := range numbers {
				if numbers[i] != numbers[0]+i {
					t.Fatalf("%s has %d after %d", name, numbers[i], numbers[i-1])
				}
			}
		}
		last = len(kept)
	}
	close(stop)
	consumer.Close()
	clients.Wait()
}

// numbersIn returns the bodies in each queue of a backup, as numbers.
func numbersIn(t testing.TB, saved []byte) map[string][]int {
	t.Helper()
	r := valueOf[*backup.Reader](t)(backup.NewReader(bytes.NewReader(saved)))
	queues := make(map[string][]int)
	var m backup.Message
	for {
		err := r.Next(&m)
		if errors.Is(err, io.EOF) {
			return queues
		} else if err != nil {
			t.Fatal(err)
		}
		n := valueOf[int](t)(strconv.Atoi(string(valueOf[entry.Content](t)(entry.ParseContent(m.Content)).Body)))
		for _, copied := range m.Copies {
			name := r.Topology.QueueByID(copied.Queue).Name
			queues[name] = append(queues[name], n)
		}
	}
}

// Random client operations are checked against a model: a list of bodies for each queue.
func TestRandomBacklogsComeBackInOrder(t *testing.T) {
	from := startCluster(t, 2, overHTTP, func(c *Config) { c.Groups, c.Copies = 3, 1 })
	random := rand.New(rand.NewPCG(1, 2))
	model := make(map[string][]string)
	ch := openChannel(t, dial(t, from.address("b1")))
	for i := range 6 {
		name := fmt.Sprint("q", i)
		valueOf[amqp091.Queue](t)(ch.QueueDeclare(name, true, false, false, false, nil))
		model[name] = nil
	}
	for i := range 600 {
		name := fmt.Sprint("q", random.IntN(6))
		if random.IntN(3) > 0 {
			body := strings.Repeat(strconv.Itoa(i), 1+random.IntN(300))
			publishSafely(t, ch, name, []byte(body))
			model[name] = append(model[name], body)
			continue
		}
		d, ok, err := ch.Get(name, false)
		if err != nil || ok != (len(model[name]) > 0) {
			t.Fatalf("get from %s: found %v, error %v; the model has %d messages", name, ok, err, len(model[name]))
		}
		switch {
		case !ok:
		case random.IntN(2) == 0:
			if err := d.Nack(false, true); err != nil {
				t.Fatal(err)
			}
		default:
			if err := d.Ack(false); err != nil {
				t.Fatal(err)
			}
			model[name] = model[name][1:]
		}
	}
	valueOf[amqp091.Queue](t)(ch.QueueDeclarePassive("q0", true, false, false, false, nil)) // The acks have arrived.
	saved := backupOf(t, from.brokers["b2"], "")
	to := startCluster(t, 3, overHTTP, oneCopy(5))
	restoreTo(t, to.brokers["b3"], "", saved, 200)
	restored := openChannel(t, dial(t, to.address("b2")))
	for name, want := range model {
		if bodies := bodiesOf(drainQueue(t, restored, name)); !slices.Equal(bodies, want) {
			t.Errorf("%s has %d messages, want %d", name, len(bodies), len(want))
		}
	}
}

// stopping stops a broker once a backup has begun.
type stopping struct {
	bytes.Buffer
	stop func()
}

func (w *stopping) Write(b []byte) (int, error) {
	if w.Len() > 1<<20 && w.stop != nil {
		w.stop()
		w.stop = nil
	}
	return w.Buffer.Write(b)
}

// A backup that reads from another broker fails when that broker stops, and the error names it.
func TestABackupWhoseSourceIsLostIsNone(t *testing.T) {
	c := startCluster(t, 3, oneCopy(1))
	leader := c.leader(1)
	ch := openChannel(t, dial(t, c.address(leader)))
	valueOf[amqp091.Queue](t)(ch.QueueDeclare("q", true, false, false, false, nil))
	for range 40 {
		publishSafely(t, ch, "q", make([]byte, 200_000))
	}
	asked := c.brokers[c.others(leader)[0]]
	source := admin.Source(asked.management)
	out := &stopping{stop: func() { c.stop(leader) }}
	err := source.Backup(t.Context(), topology.Selection{}, out)
	if err == nil || !strings.Contains(err.Error(), "read from "+leader) {
		t.Errorf("the backup ended with %v, want an error that names the stopped broker", err)
	}
	r := valueOf[*backup.Reader](t)(backup.NewReader(&out.Buffer))
	if _, err := r.Summarize(func(uint64) {}); !errors.Is(err, backup.ErrBroken) {
		t.Errorf("reading the partial backup returned %v, want ErrBroken", err)
	}
	soon, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if err := source.Backup(soon, topology.Selection{}, io.Discard); err == nil {
		t.Error("a backup succeeded while the broker was stopped")
	}
	c.start(leader)
	if err := source.Backup(t.Context(), topology.Selection{}, io.Discard); err != nil {
		t.Errorf("backup after the broker's restart: %v", err)
	}

	c.brokers[leader].alarmed("low on disk")
	c.eventually("the alarm is known", func() bool { return asked.anyAlarm() != "" })
	if err := source.Backup(t.Context(), topology.Selection{}, io.Discard); err == nil || !strings.Contains(err.Error(), leader+" is low on disk") {
		t.Errorf("a backup during a disk alarm returned %v, want an error that names the alarm", err)
	}
	c.brokers[leader].alarmed("")
}
