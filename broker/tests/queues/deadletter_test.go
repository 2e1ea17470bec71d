package queues

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// deathCounts returns each entry of a delivery's x-death header in the form "queue reason count".
func deathCounts(d amqp091.Delivery) (deaths []string) {
	list, _ := d.Headers["x-death"].([]any)
	for _, e := range list {
		death := e.(amqp091.Table)
		deaths = append(deaths, fmt.Sprint(death["queue"], " ", death["reason"], " ", death["count"]))
	}
	return deaths
}

func TestBehaviour23RejectedMessagesGoToTheDeadLetterExchange(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.DeclareExchange("in", "direct")
	c.DeclareExchange("dlx", "topic")
	c.Declare("work", amqp091.Table{"x-dead-letter-exchange": "dlx"})
	c.Declare("rekeyed", amqp091.Table{"x-dead-letter-exchange": "dlx", "x-dead-letter-routing-key": "new.key"})
	c.Bind("work", "old.key", "in")
	c.Bind("rekeyed", "other.key", "in")
	c.Declare("dead.old", nil)
	c.Declare("dead.new", nil)
	c.Bind("dead.old", "old.*", "dlx")
	c.Bind("dead.new", "new.#", "dlx")

	c.Send("in", "old.key", amqp091.Publishing{
		Body: []byte("a"), ContentType: "text/plain", DeliveryMode: 2, Priority: 3, CorrelationId: "c", MessageId: "m",
		Expiration: "60000", Timestamp: time.Unix(1700000000, 0), Headers: amqp091.Table{"mine": "yes"},
	})
	bt.Must(t, bt.Next(t, c.Subscribe("work")).Reject(false))
	d := bt.Next(t, c.Subscribe("dead.old"))
	if d.Exchange != "dlx" || d.RoutingKey != "old.key" || string(d.Body) != "a" || d.Redelivered {
		t.Errorf("got %q from %q with key %q, redelivered %v; want 'a' from dlx with old.key, not redelivered", d.Body, d.Exchange, d.RoutingKey, d.Redelivered)
	}
	if d.ContentType != "text/plain" || d.DeliveryMode != 2 || d.Priority != 3 || d.CorrelationId != "c" ||
		d.MessageId != "m" || d.Timestamp.Unix() != 1700000000 || d.Headers["mine"] != "yes" {
		t.Errorf("the dead letter's properties changed: %+v", d)
	}
	if d.Expiration != "" {
		t.Errorf("the dead letter has the expiration %q, want none", d.Expiration)
	}
	deaths := d.Headers["x-death"].([]any)
	death := deaths[0].(amqp091.Table)
	at, _ := death["time"].(time.Time)
	if age := time.Since(at); age < -time.Second || age > time.Minute {
		t.Errorf("the time of death is %v, want about now", at)
	}
	delete(death, "time")
	want := "map[count:1 exchange:in original-expiration:60000 queue:work reason:rejected routing-keys:[old.key]]"
	if got := fmt.Sprint(map[string]any(death)); len(deaths) != 1 || got != want {
		t.Errorf("x-death has %d entries and the first is %s, want only %s", len(deaths), got, want)
	}

	c.Send("in", "other.key", amqp091.Publishing{Body: []byte("b")})
	bt.Must(t, bt.Next(t, c.Subscribe("rekeyed")).Nack(false, false))
	if d := bt.Next(t, c.Subscribe("dead.new")); d.RoutingKey != "new.key" || string(d.Body) != "b" {
		t.Errorf("got %q with key %q, want b with new.key", d.Body, d.RoutingKey)
	}
	bt.AwaitEmpty(t, b, "work")
	bt.AwaitEmpty(t, b, "rekeyed")
}

// A dead letter takes a different code path if its source and target queues are in different groups,
// or if one of these queues is in memory.
func TestBehaviour23DeadLettersCrossGroups(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.DeclareExchange("dlx", "fanout")
	groups := make(map[entry.GroupID]bool)
	var targets []<-chan amqp091.Delivery
	for i := 0; len(groups) < 2; i++ {
		name := fmt.Sprint("dead", i)
		c.Declare(name, nil)
		c.Bind(name, "", "dlx")
		groups[bt.GroupOf(t, b, name)] = true
		targets = append(targets, c.Subscribe(name))
	}
	volatile, err := c.QueueDeclare("", false, false, true, false, nil)
	bt.Must(t, err)
	c.Bind(volatile.Name, "", "dlx")
	targets = append(targets, c.Subscribe(volatile.Name))
	c.Declare("durable", amqp091.Table{"x-dead-letter-exchange": "dlx"})
	_, err = c.QueueDeclare("memory", false, false, true, false, amqp091.Table{"x-dead-letter-exchange": "dlx"})
	bt.Must(t, err)

	large := make([]byte, 768<<10)
	for _, source := range []string{"durable", "memory"} {
		for _, body := range [][]byte{[]byte("small"), large, nil} {
			c.Send("", source, amqp091.Publishing{Body: body})
		}
		from := c.Subscribe(source)
		for range 3 {
			bt.Must(t, bt.Next(t, from).Reject(false))
		}
		for i, target := range targets {
			for _, body := range [][]byte{[]byte("small"), large, nil} {
				if d := bt.Next(t, target); !slices.Equal(d.Body, body) || !slices.Equal(deathCounts(d), []string{source + " rejected 1"}) {
					t.Errorf("target %d: got %d bytes with the deaths %q, want %d bytes and one rejection", i, len(d.Body), deathCounts(d), len(body))
				}
			}
		}
		bt.AwaitEmpty(t, b, source)
	}
}

func TestBehaviour23DeadLettersKeepTheOrderOfRejections(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.Declare("dead", nil)
	c.Declare("work", amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	n := bt.Size(3000, 600)
	for i := range n {
		c.Send("", "work", amqp091.Publishing{Body: strconv.AppendInt(nil, int64(i), 10)})
	}
	work := c.Subscribe("work")
	var last amqp091.Delivery
	for i := range n {
		last = bt.Next(t, work)
		if i%3 == 0 {
			bt.Must(t, last.Reject(false)) // Reject every third message on its own, and the rest together afterwards.
		}
	}
	bt.Must(t, last.Nack(true, false))
	var want []int
	for i := 0; i < n; i += 3 {
		want = append(want, i)
	}
	for i := range n {
		if i%3 != 0 {
			want = append(want, i)
		}
	}
	dead := c.Subscribe("dead")
	for i := range n {
		bt.ExpectNext(t, dead, strconv.Itoa(want[i]))
	}
	bt.AwaitEmpty(t, b, "work")
}

func TestBehaviour23OnlyRejectedMessagesAreDeadLettered(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.Declare("dead", nil)
	c.Declare("work", amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	for _, body := range []string{"acked", "requeued", "rejected"} {
		c.Send("", "work", amqp091.Publishing{Body: []byte(body)})
	}
	work := c.Subscribe("work")
	bt.Must(t, bt.Next(t, work).Ack(false))
	bt.Must(t, bt.Next(t, work).Nack(false, true))
	rejected := bt.Next(t, work)
	if d := bt.Next(t, work); string(d.Body) != "requeued" || !d.Redelivered || d.Headers["x-death"] != nil {
		t.Errorf("got %q, redelivered %v, headers %v; want the requeued message, redelivered, without x-death", d.Body, d.Redelivered, d.Headers)
	} else {
		bt.Must(t, d.Ack(false))
	}
	bt.Must(t, rejected.Reject(false))
	bt.ExpectNext(t, c.Subscribe("dead"), "rejected")
	bt.AwaitEmpty(t, b, "work")
	c.ExpectReady("dead", 0)
}

func TestBehaviour23DeadLetterThatGoesNowhereIsDropped(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.DeclareExchange("unbound", "direct")
	for _, exchange := range []string{"missing", "unbound", ""} {
		name := "work." + exchange
		c.Declare(name, amqp091.Table{"x-dead-letter-exchange": exchange, "x-dead-letter-routing-key": "nowhere"})
		c.Send("", name, amqp091.Publishing{})
		bt.Must(t, bt.Next(t, c.Subscribe(name)).Reject(false))
		bt.AwaitEmpty(t, b, name)
	}
}

// A message may cycle between queues as often as consumers reject it.
func TestBehaviour23RejectedMessagesMayCycle(t *testing.T) {
	t.Parallel()
	c := bt.NewClient(t, bt.StartIn(t, t.TempDir()))
	c.Declare("a", amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "b"})
	c.Declare("b", amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "a"})
	c.Send("", "a", amqp091.Publishing{Body: []byte("m")})
	a, b := c.Subscribe("a"), c.Subscribe("b")
	for range 5 {
		bt.Must(t, bt.Next(t, a).Reject(false))
		bt.Must(t, bt.Next(t, b).Reject(false))
	}
	d := bt.Next(t, a)
	if got := deathCounts(d); !slices.Equal(got, []string{"b rejected 5", "a rejected 5"}) {
		t.Errorf("the x-death entries are %q, want 5 rejections in queue b and 5 in queue a", got)
	}
	if d.Headers["x-first-death-queue"] != "a" || d.Headers["x-last-death-queue"] != "b" {
		t.Errorf("the first and the last death were in the queues %v and %v, want \"a\" and \"b\"", d.Headers["x-first-death-queue"], d.Headers["x-last-death-queue"])
	}
}

func TestBehaviour23RejectInATransactionTakesEffectAtCommit(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.Declare("dead", nil)
	c.Declare("work", amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	dead := bt.NewClient(t, b).Subscribe("dead")
	bt.Must(t, c.Tx())
	c.Send("", "work", amqp091.Publishing{Body: []byte("rejected")})
	c.Send("", "work", amqp091.Publishing{Body: []byte("acked")})
	bt.Must(t, c.TxCommit())
	work := c.Subscribe("work")
	rejected, other := bt.Next(t, work), bt.Next(t, work)
	bt.Must(t, rejected.Reject(false))
	bt.Must(t, c.TxRollback())
	bt.Must(t, rejected.Reject(false))
	bt.Must(t, other.Ack(false))
	c.Send("", "dead", amqp091.Publishing{Body: []byte("committed")})
	if n := c.Messages("work"); n != 0 {
		t.Errorf("%d messages are ready again after a rollback, want 0", n)
	}
	bt.Must(t, c.TxCommit())
	bodies := []string{string(bt.Next(t, dead).Body), string(bt.Next(t, dead).Body)}
	slices.Sort(bodies)
	if !slices.Equal(bodies, []string{"committed", "rejected"}) {
		t.Errorf(bt.BrokenPromise+"the bodies in the dead-letter queue are %q, want \"committed\" and \"rejected\"", bodies)
	}
	bt.AwaitEmpty(t, b, "work")
}

func TestBehaviour23DeadLettersOutliveStopAndCrash(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	b := bt.StartIn(t, data)
	c := bt.NewClient(t, b)
	c.Declare("dead", nil)
	c.Declare("work", amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	const n = 200
	bt.Must(t, c.Confirm(false))
	confirms := c.NotifyPublish(make(chan amqp091.Confirmation, n))
	for i := range n {
		c.Send("", "work", amqp091.Publishing{Body: strconv.AppendInt(nil, int64(i), 10)})
	}
	for range n {
		if confirm := <-confirms; !confirm.Ack {
			t.Fatalf("publish %d was refused", confirm.DeliveryTag)
		}
	}
	work := c.Subscribe("work")
	for range n {
		bt.Must(t, bt.Next(t, work).Reject(false))
	}
	bt.AwaitEmpty(t, b, "work")

	// Copy the files as a crash would leave them now.
	crashed := bt.CrashCopy(t, data)
	bt.StopBroker(t, b)
	for name, data := range map[string]string{"stop": data, "crash": crashed} {
		t.Run(name, func(t *testing.T) {
			c := bt.NewClient(t, bt.StartIn(t, data))
			if left := c.Messages("work"); left != 0 {
				t.Errorf(bt.BrokenPromise+"%d rejected messages are back in their queue, want 0", left)
			}
			dead := c.Subscribe("dead")
			for i := range n {
				d := bt.Next(t, dead)
				if string(d.Body) != strconv.Itoa(i) || !slices.Equal(deathCounts(d), []string{"work rejected 1"}) {
					t.Fatalf(bt.BrokenPromise+"dead letter %d is %q with the deaths %q, want the messages in publish order, each rejected once", i, d.Body, deathCounts(d))
				}
			}
		})
	}
}

// An exclusive queue is deleted with its connection, but messages rejected before that are still
// dead-lettered. The reply waits for them, so the client may then remove their binding.
func TestBehaviour23DeletedQueueLosesNoDeadLetter(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.Declare("dead", nil)
	c.Declare("other", nil)
	const n = 500
	arguments := amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
	for name, end := range map[string]func(*amqp091.Connection, *amqp091.Channel) error{
		"closed":         func(conn *amqp091.Connection, _ *amqp091.Channel) error { return conn.Close() },
		"channel closed": func(_ *amqp091.Connection, ch *amqp091.Channel) error { return ch.Close() },
		"deleted": func(_ *amqp091.Connection, ch *amqp091.Channel) error {
			return deleted(ch.QueueDelete("work", false, false, false))
		},
	} {
		conn := bt.Dial(t, b.AMQPAddr().String())
		own := bt.Client{Channel: bt.OpenChannel(t, conn), T: t}
		_, err := own.QueueDeclare("work", false, false, true, false, arguments)
		bt.Must(t, err)
		for i := range n {
			own.Send("", "work", amqp091.Publishing{Body: fmt.Append(nil, name, i)})
		}
		work := own.Subscribe("work")
		var last amqp091.Delivery
		for range n {
			last = bt.Next(t, work)
		}
		bt.Must(t, last.Nack(true, false))
		bt.Must(t, end(conn, own.Channel))
		if got, err := c.QueuePurge("dead", false); got != n || err != nil {
			t.Fatalf(bt.BrokenPromise+"%s: the reply came with %d dead letters stored (error %v), want %d", name, got, err, n)
		}
		conn.Close()
	}
}

func deleted(_ int, err error) error { return err }

func TestBehaviour23DeadLetteringNeedsPermissions(t *testing.T) {
	t.Parallel()
	b := bt.StartIn(t, t.TempDir())
	bt.Request(t, b, bt.Guest, "PUT", "permissions/%2f/guest", `{"configure":".*","write":"^w","read":"^r"}`, 204)
	for _, test := range []struct{ queue, exchange, want string }{
		{"r1", "w1", ""},
		{"x1", "w1", "ACCESS_REFUSED - read access to queue 'x1' in vhost '/' refused for user 'guest'"},
		{"r2", "x2", "ACCESS_REFUSED - write access to exchange 'x2' in vhost '/' refused for user 'guest'"},
	} {
		c := bt.NewClient(t, b)
		_, err := c.QueueDeclare(test.queue, true, false, false, false, amqp091.Table{"x-dead-letter-exchange": test.exchange})
		var refused *amqp091.Error
		errors.As(err, &refused)
		if (refused == nil) != (test.want == "") || (refused != nil && refused.Reason != test.want) {
			t.Errorf("declaring queue %s with the dead-letter exchange %s returned %v, want %q", test.queue, test.exchange, err, test.want)
		}
	}
}
