package queues

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// keptCount is more than the leader retries at a time.
const keptCount = 70

const smallLength = 20

// declareTargets binds two queues to amq.fanout: "small" refuses messages beyond smallLength, and "large" takes all.
func declareTargets(c bt.Client) {
	c.Declare("small", amqp091.Table{"x-max-length": int32(smallLength), "x-overflow": "reject-publish"})
	c.Declare("large", nil)
	c.Bind("small", "", "amq.fanout")
	c.Bind("large", "", "amq.fanout")
}

// rejectNumbers publishes numbered messages to "q" and rejects them. It returns once their dead letters
// have had their first attempt, because the close of a channel waits for that.
func rejectNumbers(t *testing.T, b *broker.Broker, n int) {
	t.Helper()
	c := bt.NewClient(t, b)
	c.PublishRange("q", 0, n)
	deliveries := c.Subscribe("q")
	for range n {
		bt.Must(t, bt.Next(t, deliveries).Reject(false))
	}
	bt.Must(t, c.Close())
}

func expectKept(t *testing.T, b *broker.Broker, n uint64) {
	t.Helper()
	if q := bt.Queue(t, b, "q"); q.Unacked != n || q.Messages != n {
		t.Fatalf("BROKEN PROMISE: the source has %d messages, %d of them unacked; want it to keep %d", q.Messages, q.Unacked, n)
	}
}

// expectNumbers consumes the dead letters of keptCount numbered messages, in any order.
func expectNumbers(t *testing.T, c bt.Client, queue string) {
	t.Helper()
	deliveries := c.Subscribe(queue)
	seen := map[string]bool{}
	for range keptCount {
		d := bt.Next(t, deliveries)
		if death := bt.LastDeath(d); seen[string(d.Body)] || death != "q rejected 1" {
			t.Fatalf("got %s with the death %q, want a new number that was rejected once", d.Body, death)
		}
		seen[string(d.Body)] = true
		bt.Must(t, d.Ack(false))
	}
}

func TestADeadLetterWaitsForItsExchangeAndItsRoute(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.Declare("q", bt.AtLeastOnce("dlx"))
	rejectNumbers(t, b, keptCount)
	expectKept(t, b, keptCount)

	c.Declare("dead", nil)
	c.DeclareExchange("dlx", "fanout")
	c.Bind("dead", "", "dlx")
	expectNumbers(t, c, "dead")
	bt.AwaitEmpty(t, b, "q")
}

func TestADeadLetterWaitsForRoomInEachTarget(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.Declare("q", bt.AtLeastOnce("amq.fanout"))
	declareTargets(c)
	rejectNumbers(t, b, keptCount)
	expectKept(t, b, keptCount-smallLength)

	expectNumbers(t, c, "small")
	bt.AwaitEmpty(t, b, "q")
	c.ExpectReady("large", keptCount)
}

func TestADeadLetterWaitsForAFullTargetByDefault(t *testing.T) {
	t.Parallel()
	for _, source := range []struct {
		name, kind string
		isDurable  bool
	}{{"classic", "classic", true}, {"quorum", "quorum", true}, {"in memory", "classic", false}} {
		t.Run(source.name, func(t *testing.T) {
			t.Parallel()
			b, c := bt.StartWithClient(t)
			arguments := amqp091.Table{"x-queue-type": source.kind, "x-dead-letter-exchange": "amq.fanout"}
			_, err := c.QueueDeclare("q", source.isDurable, false, false, false, arguments)
			bt.Must(t, err)
			declareTargets(c)
			rejectNumbers(t, b, keptCount)
			expectKept(t, b, keptCount-smallLength)
			wait.For(t, "the reason in the API", func() bool { return bt.Queue(t, b, "q").WaitsFor == figures.LacksTargetRoom })

			c.PublishConfirmed("q", bt.Texts("later")...)
			c.ExpectQueue("q", "later")
			expectNumbers(t, c, "small")
			bt.AwaitEmpty(t, b, "q")
			c.ExpectReady("large", keptCount)
			if discarded := bt.Queue(t, b, "q").Discarded.Sum(); discarded != 0 {
				t.Errorf("%d messages count as discarded, want none", discarded)
			}
		})
	}
}

func TestAQueueDoesNotExpireWhileItsDeadLettersWaitForAFullTarget(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	declareTargets(c)
	c.Declare("q", amqp091.Table{"x-dead-letter-exchange": "amq.fanout"})
	rejectNumbers(t, b, keptCount)
	awaitEnd := func(name string) {
		wait.For(t, "the end of "+name, func() bool {
			return !slices.ContainsFunc(bt.Get[[]apitypes.Queue](t, b, "queues"), func(q apitypes.Queue) bool { return q.Name == name })
		})
	}
	bt.Request(t, b, bt.Guest, http.MethodPut, "policies/%2F/p", `{"pattern":"^q$","definition":{"expires":50}}`, http.StatusCreated)
	c.Declare("later", amqp091.Table{"x-expires": 500})
	awaitEnd("later")

	expectNumbers(t, c, "small")
	awaitEnd("q")
}

func TestAtLeastOnceNeedsNoOverflowMode(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.Declare("q", amqp091.Table{"x-queue-type": "quorum", "x-dead-letter-exchange": "missing", "x-dead-letter-strategy": "at-least-once"})
	rejectNumbers(t, b, 1)
	expectKept(t, b, 1)
}

// A dead letter tells its target which numbers have left the source. That must not include a kept one.
func TestALaterDeadLetterDoesNotHideAKeptOne(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.Declare("q", bt.AtLeastOnce("amq.direct"))
	c.Declare("dead", nil)
	c.Bind("q", "", "amq.fanout")
	c.Bind("dead", "early", "amq.direct")
	for _, key := range []string{"late", "early", "early"} {
		rejecting := bt.NewClient(t, b)
		rejecting.Send("amq.fanout", key, amqp091.Publishing{Body: []byte(key)})
		bt.Must(t, bt.Next(t, rejecting.Subscribe("q")).Reject(false))
		bt.Must(t, rejecting.Close())
	}
	expectKept(t, b, 1)

	c.Bind("dead", "late", "amq.direct")
	bt.AwaitEmpty(t, b, "q")
	if n := c.Messages("dead"); n != 3 {
		t.Errorf("BROKEN PROMISE: the target has %d dead letters, want 3", n)
	}
}

func TestDeadLettersWithoutARouteHoldUpNoLaterOnes(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.Declare("q", bt.AtLeastOnce("amq.direct"))
	c.Bind("q", "", "amq.fanout")
	rejectNumbers(t, b, keptCount)
	rejecting := bt.NewClient(t, b)
	rejecting.Send("amq.fanout", "later", amqp091.Publishing{Body: []byte("later")})
	bt.Must(t, bt.Next(t, rejecting.Subscribe("q")).Reject(false))
	bt.Must(t, rejecting.Close())

	c.Declare("dead", nil)
	c.Bind("dead", "later", "amq.direct")
	if d := bt.Next(t, c.Subscribe("dead")); string(d.Body) != "later" {
		t.Errorf("got %q, want the only message that has a route", d.Body)
	}
}

func TestKeptDeadLettersSurviveACrash(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	b := bt.StartIn(t, data)
	bt.NewClient(t, b).Declare("q", bt.AtLeastOnce("amq.fanout"))
	rejectNumbers(t, b, keptCount)

	c := bt.NewClient(t, bt.StartIn(t, bt.CrashCopy(t, data)))
	c.ExpectEmpty("q")
	c.Declare("dead", nil)
	c.Bind("dead", "", "amq.fanout")
	wait.For(t, "all dead letters", func() bool { return c.Messages("dead") == keptCount })
}

func TestAQueueThatKeepsDeadLettersIsNotEmpty(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.Declare("q", bt.AtLeastOnce("amq.fanout"))
	rejectNumbers(t, b, 1)

	_, err := bt.NewClient(t, b).QueueDelete("q", false, true, false)
	var refusal *amqp091.Error
	if !errors.As(err, &refusal) || refusal.Code != amqp091.PreconditionFailed {
		t.Fatalf("a deletion with if-empty has the result %v, want the error 406", err)
	}
	expectKept(t, b, 1)
	_, err = c.QueueDelete("q", false, false, false)
	bt.Must(t, err)
}

func TestAPolicyOfAtMostOnceDropsKeptDeadLetters(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	setStrategy := func(strategy string) {
		definition := `{"dead-letter-exchange":"amq.fanout","overflow":"reject-publish","dead-letter-strategy":"` + strategy + `"}`
		body := `{"pattern":"^q$","definition":` + definition + `}`
		bt.Request(t, b, bt.Guest, http.MethodPut, "policies/%2F/p", body, http.StatusCreated, http.StatusNoContent)
	}
	setStrategy("at-least-once")
	c.Declare("q", amqp091.Table{"x-queue-type": "quorum"})
	rejectNumbers(t, b, keptCount)
	expectKept(t, b, keptCount)

	setStrategy("at-most-once")
	bt.AwaitEmpty(t, b, "q")
	if discarded := bt.Queue(t, b, "q").Discarded.Sum(); discarded != keptCount {
		t.Errorf("%d messages count as discarded, want %d", discarded, keptCount)
	}
}

func putPolicy(t *testing.T, b *broker.Broker, name string, priority int, definition string) {
	t.Helper()
	body := fmt.Sprintf(`{"pattern":"^q$","priority":%d,"definition":{%s}}`, priority, definition)
	bt.Request(t, b, bt.Guest, http.MethodPut, "policies/%2F/"+name, body, http.StatusCreated, http.StatusNoContent)
}

// awaitNoTarget waits until the API says that the dead letters of "q" have no target, or until they are gone.
func awaitNoTarget(t *testing.T, b *broker.Broker) {
	t.Helper()
	wait.For(t, "a retry without a target", func() bool {
		q := bt.Queue(t, b, "q")
		return q.WaitsFor.String() == "no_target" || q.Messages == 0
	})
}

func TestKeptDeadLettersOutlastTheLossOfTheirTarget(t *testing.T) {
	t.Parallel()
	for name, loseTarget := range map[string]func(*broker.Broker, bt.Client){
		"the policy is deleted": func(b *broker.Broker, c bt.Client) {
			bt.Request(c.T, b, bt.Guest, http.MethodDelete, "policies/%2F/p", "", http.StatusNoContent)
		},
		"another policy wins": func(b *broker.Broker, c bt.Client) {
			putPolicy(c.T, b, "other", 1, `"message-ttl":60000,"expires":300`)
		},
		"the new exchange is missing": func(b *broker.Broker, c bt.Client) {
			putPolicy(c.T, b, "p", 0, `"dead-letter-exchange":"typo"`)
		},
		"the full queue is deleted": func(_ *broker.Broker, c bt.Client) {
			bt.ValueOf[int](c.T)(c.QueueDelete("full", false, false, false))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, c := bt.StartWithClient(t)
			c.Declare("full", amqp091.Table{"x-max-length": int32(0), "x-overflow": "reject-publish"})
			c.Bind("full", "", "amq.fanout")
			putPolicy(t, b, "p", 0, `"dead-letter-exchange":"amq.fanout"`)
			c.Declare("q", nil)
			rejectNumbers(t, b, keptCount)

			loseTarget(b, c)
			awaitNoTarget(t, b)
			c.Declare("later", amqp091.Table{"x-expires": 600})
			wait.For(t, "the end of a queue that expires later", func() bool {
				return !slices.ContainsFunc(bt.Get[[]apitypes.Queue](t, b, "queues"), func(q apitypes.Queue) bool { return q.Name == "later" })
			})
			expectKept(t, b, keptCount)

			c.Declare("dead", nil)
			putPolicy(t, b, "rescue", 2, `"dead-letter-exchange":"","dead-letter-routing-key":"dead"`)
			expectNumbers(t, c, "dead")
			bt.AwaitEmpty(t, b, "q")
		})
	}
}

// A new leader must tell the kept messages from those that die later, which have no target and are dropped.
func TestKeptDeadLettersOutlastTheirStrategyAndACrash(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	b := bt.StartIn(t, data)
	putPolicy(t, b, "p", 0, `"dead-letter-exchange":"amq.fanout","dead-letter-strategy":"at-least-once"`)
	bt.NewClient(t, b).Declare("q", amqp091.Table{"x-queue-type": "quorum"})
	rejectNumbers(t, b, keptCount)
	putPolicy(t, b, "other", 1, `"dead-letter-exchange":"amq.fanout"`)
	rejectNumbers(t, b, 3)
	expectKept(t, b, keptCount)

	b = bt.StartIn(t, bt.CrashCopy(t, data))
	awaitNoTarget(t, b)
	expectKept(t, b, keptCount)
	c := bt.NewClient(t, b)
	c.Declare("dead", nil)
	c.Bind("dead", "", "amq.fanout")
	expectNumbers(t, c, "dead")
}
