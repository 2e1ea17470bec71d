package links

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// onceRig is a shovel from the queue "in" of one broker to the queue "out" of another. The shovel runs
// on the destination, and reaches the source through a wire that can lose the acks.
type onceRig struct {
	t                   *testing.T
	source, destination *broker.Broker
	// These are the source's settings for its next start.
	address, data, fsync string
	destinationData      string
	owner                string // the credentials with which shovelTo creates or changes the shovel; "" for guest
	wire                 *proxy.Proxy
}

// newOnceRig starts the brokers. The queue "in" does not exist yet.
func newOnceRig(t *testing.T, fsync string) *onceRig {
	r := &onceRig{t: t, address: bt.FreeAddress(t), data: t.TempDir(), fsync: fsync, destinationData: t.TempDir()}
	r.startSource()
	r.startDestination()
	r.wire = proxy.Start(t, r.address)
	return r
}

func (r *onceRig) startSource() {
	r.source, _ = bt.StartBroker(r.t, func(c *broker.Config) { c.AMQP, c.Data, c.Fsync, c.Groups = r.address, r.data, r.fsync, 2 })
	bt.AwaitFormed(r.t, r.source)
}

func (r *onceRig) startDestination() {
	r.destination, _ = bt.StartBroker(r.t, func(c *broker.Config) { c.Data, c.Groups = r.destinationData, 2 })
	bt.AwaitFormed(r.t, r.destination)
}

// restartSource stops the source, and starts it on the given data directory.
func (r *onceRig) restartSource(data string) {
	bt.StopBroker(r.t, r.source)
	r.data = data
	r.startSource()
}

// shovelTo creates or changes the shovel. kind is "queue" or "exchange".
func (r *onceRig) shovelTo(kind, name string) {
	value := fmt.Sprintf(`{"value":{"src-uri":"amqp://guest:guest@%s","src-queue":"in","dest-uri":"amqp://","dest-%s":%q,"reconnect-delay":1}}`, r.wire.Address(), kind, name)
	bt.Request(r.t, r.destination, cmp.Or(r.owner, bt.Guest), http.MethodPut, "parameters/shovel/%2F/once", value, http.StatusCreated, http.StatusNoContent)
}

func (r *onceRig) awaitRunning() (link apitypes.Link) {
	r.t.Helper()
	wait.For(r.t, "the shovel to run", func() bool {
		link = bt.Get[[]apitypes.Link](r.t, r.destination, "links")[0]
		return link.State == apitypes.LinkRunning
	})
	return link
}

// passWithoutAcks publishes messages, waits until the destination has them, and cuts the wire. The source
// gets no ack.
func (r *onceRig) passWithoutAcks(messages ...amqp091.Publishing) {
	r.t.Helper()
	r.shovelTo("queue", "out")
	r.awaitRunning()
	r.wire.Set(proxy.Silent, proxy.Passes)
	bt.NewClient(r.t, r.source).PublishConfirmed("in", messages...)
	out := bt.NewClient(r.t, r.destination)
	wait.For(r.t, "the messages to arrive", func() bool { return out.Messages("out") == len(messages) })
	r.wire.Break()
	in := bt.NewClient(r.t, r.source)
	wait.For(r.t, "the source to requeue the messages", func() bool { return in.Messages("in") == len(messages) })
}

// finish publishes more messages, repairs the wire, and waits until the source's queue is empty.
func (r *onceRig) finish(bodies string) {
	r.t.Helper()
	bt.NewClient(r.t, r.source).PublishConfirmed("in", bt.Texts(bodies)...)
	r.wire.Heal()
	bt.AwaitEmpty(r.t, r.source, "in")
}

// relocate moves a queue to the other of the broker's two groups.
func (r *onceRig) relocate(b *broker.Broker, queue string) {
	r.t.Helper()
	to := 3 - bt.GroupOf(r.t, b, queue)
	bt.Request(r.t, b, bt.Guest, http.MethodPost, "cluster/move", fmt.Sprintf(`{"vhost":"/","queue":%q,"group":%d}`, queue, to), http.StatusOK)
	wait.For(r.t, "the queue to change its group", func() bool { return bt.GroupOf(r.t, b, queue) == to })
}

func TestMessagesWithLostAcksArriveOnce(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name      string
		inMemory  bool
		arguments amqp091.Table
		meanwhile func(*onceRig)
	}{
		{name: "in-memory queue", inMemory: true},
		{name: "priorities and ack quorum leader", arguments: amqp091.Table{"x-max-priority": int32(3), "x-ack-quorum": "leader"}},
		{name: "both brokers restart", meanwhile: func(r *onceRig) {
			r.restartSource(r.data)
			bt.StopBroker(r.t, r.destination)
			r.startDestination()
		}},
		{name: "the destination's queue changes its group", meanwhile: func(r *onceRig) { r.relocate(r.destination, "out") }},
		{name: "the source's queue changes its group", meanwhile: func(r *onceRig) { r.relocate(r.source, "in") }},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			r := newOnceRig(t, "always")
			_, err := bt.NewClient(t, r.source).QueueDeclare("in", !c.inMemory, false, false, false, c.arguments)
			bt.Must(t, err)
			r.passWithoutAcks(bt.Prioritized(2, 1, 0)...)
			if c.meanwhile != nil {
				c.meanwhile(r)
			}
			r.finish("new")
			bt.NewClient(t, r.destination).ExpectQueue("out", "2-0 1-1 0-2 new")
			if !r.awaitRunning().ExactlyOnce {
				t.Error("the status says at least once, want exactly once")
			}
		})
	}
}

// A quorum queue adds a header to a message that another consumer has returned. The checksum must ignore that.
func TestAMessageWithAHigherDeliveryCountArrivesOnce(t *testing.T) {
	t.Parallel()
	r := newOnceRig(t, "always")
	other := bt.NewClient(t, r.source)
	other.Declare("in", amqp091.Table{"x-queue-type": "quorum"})
	r.passWithoutAcks(amqp091.Publishing{Body: []byte("a"), Expiration: "3600000", Headers: amqp091.Table{"b": amqp091.Table{"c": 1, "d": "e"}}})
	bt.Next(t, other.Subscribe("in"))
	bt.Must(t, other.Close())
	r.finish("new")
	bt.NewClient(t, r.destination).ExpectQueue("out", "a new")
}

// In each case, one of two things happens: the source reuses the ids of the messages "a" and "b" for
// the messages "c" and "d", or the link must pass "a" and "b" on a second time.
func TestOtherMessagesAreNeverTakenForDuplicates(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		// prepare runs while the queue is empty. Its result runs after a and b have passed.
		prepare     func(*onceRig) func()
		queue, want string
	}{
		{"the queue is declared again", func(r *onceRig) func() {
			return func() {
				client := bt.NewClient(r.t, r.source)
				bt.ValueOf[int](r.t)(client.QueueDelete("in", false, false, false))
				client.Declare("in", nil)
			}
		}, "out", "a b c d"},
		{"an older copy of the data directory starts", func(r *onceRig) func() {
			older := bt.CrashCopy(r.t, r.data)
			return func() { r.restartSource(older) }
		}, "out", "a b c d"},
		{"a backup is restored", func(r *onceRig) func() {
			saved := bt.BackupOf(r.t, r.source, "")
			return func() {
				r.restartSource(r.t.TempDir())
				bt.RestoreTo(r.t, r.source, "", saved, http.StatusOK)
			}
		}, "out", "a b c d"},
		{"a backup of the passed messages is restored twice", func(r *onceRig) func() {
			return func() {
				saved := bt.BackupOf(r.t, r.source, "")
				r.restartSource(r.t.TempDir())
				bt.RestoreTo(r.t, r.source, "", saved, http.StatusOK)
				r.finish("x y")
				r.wire.Break()
				r.restartSource(r.t.TempDir())
				bt.RestoreTo(r.t, r.source, "", saved, http.StatusOK)
			}
		}, "out", "a b a b x y a b c d"},
		{"the link gets another owner", func(r *onceRig) func() {
			return func() {
				bt.AddUser(r.t, r.destination, ".*", ".*", ".*", "administrator")
				r.owner = "u:u"
				r.shovelTo("queue", "out")
				wait.For(r.t, "the new owner", func() bool {
					return bt.Get[[]apitypes.Link](r.t, r.destination, "links")[0].Owner == "u"
				})
			}
		}, "out", "a b a b c d"},
		{"the link gets another queue of the same group", func(r *onceRig) func() {
			return func() {
				bt.NewClient(r.t, r.destination).Declare("other", nil)
				if bt.GroupOf(r.t, r.destination, "other") != bt.GroupOf(r.t, r.destination, "out") {
					r.relocate(r.destination, "other")
				}
				r.shovelTo("queue", "other")
			}
		}, "other", "a b c d"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			r := newOnceRig(t, "always")
			bt.NewClient(t, r.source).Declare("in", nil)
			meanwhile := c.prepare(r)
			r.passWithoutAcks(bt.Texts("a b")...)
			meanwhile()
			r.finish("c d")
			bt.NewClient(t, r.destination).ExpectQueue(c.queue, c.want)
		})
	}
}

// partialRig has the queues "out" and "full" in different groups. Both are bound to amq.fanout. The
// queue "full" holds one message, the filler, and refuses other messages until the filler is taken.
func partialRig(t *testing.T) (*onceRig, bt.Client) {
	r := newOnceRig(t, "always")
	out := bt.NewClient(t, r.destination)
	out.Declare("out", nil)
	out.Declare("full", amqp091.Table{"x-max-length": int32(1), "x-overflow": "reject-publish"})
	if bt.GroupOf(t, r.destination, "full") == bt.GroupOf(t, r.destination, "out") {
		r.relocate(r.destination, "full")
	}
	out.Bind("out", "", "amq.fanout")
	out.Bind("full", "", "amq.fanout")
	out.PublishConfirmed("full", bt.Texts("filler")...)
	return r, out
}

// moves lists the queues that change their group between two attempts. In each case, the queue "full"
// moves into the original group of "out". That group already has a record of the message.
var moves = []string{"full", "full out"}

// moveAndMakeRoom relocates the queues of a partialRig, and takes the filler.
func (r *onceRig) moveAndMakeRoom(queues string, out bt.Client) {
	r.t.Helper()
	for queue := range strings.FieldsSeq(queues) {
		r.relocate(r.destination, queue)
	}
	wait.For(r.t, "the filler to reach the new group", func() bool { return out.Take("full", 1) == "filler" })
}

func TestAQueueThatMissedALinksMessageGetsItAfterAMove(t *testing.T) {
	t.Parallel()
	for _, queues := range moves {
		t.Run(queues, func(t *testing.T) {
			t.Parallel()
			r, out := partialRig(t)
			in := bt.NewClient(t, r.source)
			in.Declare("in", nil)
			in.PublishConfirmed("in", bt.Texts("a")...)
			r.shovelTo("exchange", "amq.fanout")
			wait.For(t, "the message to reach one queue", func() bool { return out.Messages("out") == 1 })
			r.wire.Break()
			wait.For(t, "the source to requeue the message", func() bool { return in.Messages("in") == 1 })
			r.moveAndMakeRoom(queues, out)
			r.finish("")
			out.ExpectQueue("full", "a")
			out.ExpectQueue("out", "a")
		})
	}
}

func TestAQueueThatMissedAClientsMessageGetsItAfterAMove(t *testing.T) {
	t.Parallel()
	for _, queues := range moves {
		t.Run(queues, func(t *testing.T) {
			t.Parallel()
			r, out := partialRig(t)
			publish := func() bool {
				m := amqp091.Publishing{Body: []byte("a"), Headers: amqp091.Table{"x-producer": strings.Repeat("p", 255), "x-producer-sequence": 1}}
				confirm, err := out.PublishWithDeferredConfirm("amq.fanout", "", false, false, m)
				bt.Must(t, err)
				return confirm.Wait()
			}
			if publish() {
				t.Fatal("the full queue took the message, want a nack")
			}
			r.moveAndMakeRoom(queues, out)
			wait.For(t, "the retry to be confirmed", publish)
			if !publish() {
				t.Error("a second retry got a nack, want it dropped as a duplicate")
			}
			out.ExpectQueue("full", "a")
			out.ExpectQueue("out", "a")
		})
	}
}

func TestATransactionReachesAQueueThatJoinsItsOtherQueue(t *testing.T) {
	t.Parallel()
	r, out := partialRig(t)
	tx := bt.NewClient(t, r.destination)
	bt.Must(t, tx.Tx())
	m := amqp091.Publishing{Body: []byte("a"), Headers: amqp091.Table{"x-producer": "p", "x-producer-sequence": 300}}
	bt.Must(t, tx.Publish("amq.fanout", "", false, false, m))
	tx.Messages("out") // The answer proves that the broker has routed the publish.
	r.moveAndMakeRoom("full", out)
	bt.Must(t, tx.TxCommit())
	out.ExpectQueue("out", "a")
	out.ExpectQueue("full", "a")
}

// Two users of the source may use one producer name, and any user may set the identity header.
func TestAMessagesOwnHeadersCauseNoLoss(t *testing.T) {
	t.Parallel()
	for _, fsync := range []string{"always", "never"} {
		t.Run("fsync "+fsync, func(t *testing.T) {
			t.Parallel()
			r := newOnceRig(t, fsync)
			bt.AddUser(t, r.source, ".*", ".*", ".*")
			bt.NewClient(t, r.source).Declare("in", nil)
			for _, user := range []string{"guest", "u"} {
				connection := bt.ValueOf[*amqp091.Connection](t)(amqp091.Dial("amqp://" + user + ":" + user + "@" + r.address))
				defer connection.Close()
				bt.Client{Channel: bt.OpenChannel(t, connection), T: t}.PublishConfirmed("in", amqp091.Publishing{Body: []byte(user), Headers: amqp091.Table{
					"x-producer": "same", "x-producer-sequence": 1, entry.IdentityKey: entry.Identity{Message: 1}.Append(nil),
				}})
			}
			r.shovelTo("queue", "out")
			r.finish("plain")
			if got, want := r.awaitRunning().ExactlyOnce, fsync == "always"; got != want {
				t.Errorf("exactly_once is %v, want %v", got, want)
			}
			out := bt.NewClient(t, r.destination)
			for _, want := range []string{"guest", "u", "plain"} {
				if d, _, err := out.Get("out", true); err != nil || string(d.Body) != want {
					t.Fatalf(bt.BrokenPromise+"got %q (error: %v), want %q", d.Body, err, want)
				} else if d.Headers != nil {
					t.Errorf("%q has the headers %v, want none", want, d.Headers)
				}
			}
		})
	}
}

// The three brokers read a message in different ways: from the leader's memory, from a mirror's copy,
// and as a broker that has no copy of the queue.
func TestEveryBrokerTellsTheSameIdentity(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3, func(c *broker.Config) { c.Copies, c.Fsync = 2, "always" })
	bt.NewClient(t, c.Brokers["b1"]).Declare("q", nil)
	for _, name := range c.Names {
		bt.AwaitFormed(t, c.Brokers[name])
		bt.NewClient(t, c.Brokers[name]).PublishConfirmed("q", bt.Texts("small "+strings.Repeat("large", 20_000))...)
	}
	var first []string
	for _, name := range c.Names {
		client := bt.NewClient(t, c.Brokers[name])
		deliveries, err := client.Consume("q", "", false, false, false, false, amqp091.Table{entry.IdentityKey: true})
		bt.Must(t, err)
		var identities []string
		for range 2 * len(c.Names) {
			identity, _ := bt.Next(t, deliveries).Headers[entry.IdentityKey].([]byte)
			if len(identity) != entry.IdentitySize || slices.Contains(identities, string(identity)) {
				t.Fatalf("%s sent the identity %x, want a new one of %d bytes", name, identity, entry.IdentitySize)
			}
			identities = append(identities, string(identity))
		}
		if first == nil {
			first = identities
		} else if !slices.Equal(identities, first) {
			t.Errorf("%s sent the identities %x, want %x", name, identities, first)
		}
		bt.Must(t, client.Close())
	}
}
