package links

import (
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

var asStream = amqp091.Table{"x-queue-type": "stream"}

// A shovel with a limit replaces its consumer before the end, and must then go on behind its last message.
func TestAShovelCopiesAPartOfAStream(t *testing.T) {
	t.Parallel()
	r := newShovelRig(t)
	r.Declare("log", asStream)
	r.Declare("out", nil)
	r.PublishConfirmed("log", bt.Texts("a b c d e f g h i j")...)
	r.put(`"src-queue":"log","src-consumer-args":{"x-stream-offset":1},"src-prefetch-count":3,"src-delete-after":8,"dest-queue":"out"`)
	wait.For(t, "the shovel's end", func() bool {
		code, _ := bt.Try(t, r.broker, bt.Guest, "GET", "parameters/shovel/%2F/s", "")
		return code == 404
	})
	r.ExpectQueue("out", "b c d e f g h i")
	r.ExpectReady("log", 10)
}

func TestMessagesMoveIntoAStreamButNotOutOfIt(t *testing.T) {
	t.Parallel()
	r := newShovelRig(t)
	r.Declare("log", asStream)
	r.PublishConfirmed("in", bt.Texts("a b")...)
	if moved := bt.MoveAll(t, r.broker, "in", "log"); moved != 2 {
		t.Errorf("%d messages moved, want 2", moved)
	}
	r.ExpectReady("log", 2)
	bt.ExpectAnswer(t, r.broker, bt.Guest, "PUT", "moves/%2F/m", `{"queue":"log","to":"in"}`, 409, "is a stream")
}

// streamRig is a shovel from the stream "log" of one broker to the queue "out" of another, which runs it.
type streamRig struct {
	*shovelRig
	source *shovelRig
	data   string
}

// newStreamRig fills the stream and starts the shovel, with the given consumer arguments.
func newStreamRig(t *testing.T, arguments, bodies string) *streamRig {
	r := &streamRig{source: newShovelRig(t), data: t.TempDir()}
	r.source.Declare("log", asStream)
	r.publish(bodies)
	r.start(t)
	r.Declare("out", nil)
	r.define(arguments)
	return r
}

func (r *streamRig) start(t *testing.T) {
	r.shovelRig = newShovelRig(t, func(c *broker.Config) { c.Data = r.data })
}

func (r *streamRig) define(arguments string) {
	r.put(`"src-uri":%q,"src-queue":"log","src-consumer-args":%s,"dest-queue":"out"`, r.source.uri(), arguments)
	r.await(apitypes.LinkRunning, "")
}

func (r *streamRig) publish(bodies string) { r.source.PublishConfirmed("log", bt.Texts(bodies)...) }

func (r *streamRig) awaitPassed(n uint64) {
	r.T.Helper()
	wait.For(r.T, fmt.Sprint(n, " messages to pass"), func() bool { return r.await(apitypes.LinkRunning, "").Passed >= n })
}

// whileStopped stops the shovel's broker for the time of f.
func (r *streamRig) whileStopped(t *testing.T, f func()) {
	bt.StopBroker(t, r.broker)
	f()
	r.start(t)
}

func TestAShovelGoesOnInItsStreamAfterARestart(t *testing.T) {
	t.Parallel()
	for name, arguments := range map[string]string{"default": `{}`, "next": `{"x-stream-offset":"next"}`, "first": `{"x-stream-offset":"first"}`} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newStreamRig(t, arguments, "")
			r.publish("a b")
			r.awaitPassed(2)
			r.whileStopped(t, func() { r.publish("c d") })
			r.awaitPassed(2)
			r.ExpectQueue("out", "a b c d")
			if moves := bt.Get[[]apitypes.Move](t, r.broker, "moves"); len(moves) > 0 {
				t.Errorf("the list of moves has %+v, want the position to be hidden", moves)
			}
		})
	}
}

func TestAShovelSkipsNothingIfItRestartsBeforeItsFirstMessage(t *testing.T) {
	t.Parallel()
	r := newStreamRig(t, `{}`, "")
	r.whileStopped(t, func() { r.publish("a b") })
	r.awaitPassed(2)
	r.ExpectQueue("out", "a b")
}

func TestAShovelReadsAReplacedStreamFromItsStart(t *testing.T) {
	t.Parallel()
	r := newStreamRig(t, `{"x-stream-offset":"first"}`, "a b c")
	r.awaitPassed(3)
	r.whileStopped(t, func() {
		bt.ValueOf[int](t)(r.source.QueueDelete("log", false, false, false))
		r.source.Declare("log", asStream)
		r.publish("d")
	})
	r.awaitPassed(1)
	r.ExpectQueue("out", "a b c d")
}

func TestAShovelSkipsNothingOfALongerStreamThatHasReplacedItsOwn(t *testing.T) {
	t.Parallel()
	r := newStreamRig(t, `{"x-stream-offset":"first"}`, "a b")
	r.awaitPassed(2)
	r.whileStopped(t, func() {
		bt.ValueOf[int](t)(r.source.QueueDelete("log", false, false, false))
		r.source.Declare("log", asStream)
		r.publish("c d e")
	})
	r.awaitPassed(3)
	r.ExpectQueue("out", "a b c d e")
}

// A queue in the stream's place would make the declare of the stream fail.
func TestAShovelWaitsForItsDeletedStream(t *testing.T) {
	t.Parallel()
	for name, arguments := range map[string]string{"position": `{}`, "offset": `{"x-stream-offset":"first"}`} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newStreamRig(t, arguments, "")
			r.publish("a b")
			r.awaitPassed(2)
			r.whileStopped(t, func() { bt.ValueOf[int](t)(r.source.QueueDelete("log", false, false, false)) })
			r.await(apitypes.LinkTerminated, "waits until its stream is declared")
			r.source.Declare("log", asStream)
			r.publish("c d")
			r.awaitPassed(2)
			r.ExpectQueue("out", "a b c d")
		})
	}
}

func TestAShovelDeclaresAStreamOnlyWithItsArguments(t *testing.T) {
	t.Parallel()
	r := newShovelRig(t)
	const keys = `"src-queue":"log","src-consumer-args":{"x-stream-offset":"first"},"dest-queue":"out"`
	r.put(keys)
	r.await(apitypes.LinkTerminated, "waits until its stream is declared")
	r.put(keys + `,"src-queue-args":{"x-queue-type":"stream"}`)
	r.await(apitypes.LinkRunning, "")
	r.Declare("log", asStream)
}

func TestAShovelThatIsStoredAgainBeginsAtItsFixedStart(t *testing.T) {
	t.Parallel()
	r := newStreamRig(t, `{"x-stream-offset":"first"}`, "a b")
	r.awaitPassed(2)
	r.define(`{"x-stream-offset":"first"}`)
	r.awaitPassed(2)
	r.ExpectQueue("out", "a b a b")
}

// A queue refuses an offset, and this shovel gives up after one failure.
func TestAShovelFromAQueueGetsNoPosition(t *testing.T) {
	t.Parallel()
	r := &streamRig{source: newShovelRig(t), data: t.TempDir()}
	r.start(t)
	r.Declare("out", nil)
	r.put(`"src-uri":%q,"src-queue":"in","dest-queue":"out","reconnect-delay":0`, r.source.uri())
	r.await(apitypes.LinkRunning, "")
	r.whileStopped(t, func() { r.source.PublishConfirmed("in", bt.Texts("a b")...) })
	r.awaitPassed(2)
	r.ExpectQueue("out", "a b")
}

func TestANewShovelDoesNotGoOnAtADeletedOnesPosition(t *testing.T) {
	t.Parallel()
	const lastHour = `{"x-stream-offset":"1h"}`
	r := newStreamRig(t, lastHour, "a b")
	r.awaitPassed(2)
	bt.Request(t, r.broker, bt.Guest, "DELETE", "parameters/shovel/%2F/s", "", 204)
	r.define(lastHour)
	wait.For(t, "the messages to pass again", func() bool { return bt.Get[struct{ Messages int }](t, r.broker, "queues/%2F/out").Messages >= 4 })
	r.ExpectQueue("out", "a b a b")
}

// gapWarning keeps the first line of a log that reports a shovel's gap.
type gapWarning struct{ atomic.Pointer[string] }

func (w *gapWarning) Write(line []byte) (int, error) {
	if text := string(line); strings.Contains(text, "before its shovel read them") {
		w.CompareAndSwap(nil, &text)
	}
	return len(line), nil
}

func TestACutNamesAStoppedShovelWhichThenWarns(t *testing.T) {
	t.Parallel()
	var warning gapWarning
	r := newShovelRig(t, func(c *broker.Config) { c.Logger = slog.New(slog.NewTextHandler(&warning, nil)) })
	r.Declare("log", asStream)
	r.Declare("out", nil)
	const route = `"src-queue":"log","dest-queue":%q,"dest-predeclared":true`
	r.put(route, "out")
	r.await(apitypes.LinkRunning, "")
	r.PublishConfirmed("log", bt.Texts("a b")...)
	wait.For(t, "two messages to pass", func() bool { return r.await(apitypes.LinkRunning, "").Passed == 2 })
	r.put(route, "missing")
	r.await(apitypes.LinkTerminated, "missing")
	r.PublishConfirmed("log", bt.Texts("c d e")...)
	bt.ExpectAnswer(t, r.broker, bt.Guest, "POST", "queues/%2f/log/cut", `{"offset":4}`, 200, `{"name":"shovel s","loses":2}`)
	r.put(route, "out")
	wait.For(t, "a warning", func() bool { return warning.Load() != nil })
	if got := *warning.Load(); !strings.Contains(got, "from=2 next=4") {
		t.Errorf("got %s, want the gap from 2 to 4", got)
	}
}

func TestAShovelOverAMQP10SkipsNothingOfItsStream(t *testing.T) {
	t.Parallel()
	r := &streamRig{source: newShovelRig(t), data: t.TempDir()}
	r.source.Declare("log", asStream)
	r.start(t)
	r.put(`"src-protocol":"amqp10","src-uri":%q,"src-address":"/queues/log","dest-queue":"out"`, r.source.uri())
	r.await(apitypes.LinkRunning, "")

	r.whileStopped(t, func() { r.publish("a b") }) // No delivery has told an offset yet.
	r.awaitPassed(2)
	r.whileStopped(t, func() { r.publish("c d") })
	r.awaitPassed(2)
	r.ExpectQueue("out", "a b c d")

	r.whileStopped(t, func() {
		bt.ValueOf[int](t)(r.source.QueueDelete("log", false, false, false))
		r.source.Declare("log", asStream)
		r.publish("e f g h i")
	})
	r.awaitPassed(5)
	r.ExpectQueue("out", "e f g h i")

	r.whileStopped(t, func() {
		bt.ValueOf[int](t)(r.source.QueueDelete("log", false, false, false))
		r.source.Declare("log", nil)
		r.publish("j")
	})
	r.awaitPassed(1)
	r.ExpectQueue("out", "j")
}
