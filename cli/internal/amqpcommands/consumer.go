package amqpcommands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/handover"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqpjson"
)

// minPause and maxPause bound the pause after a failure of --exec. It doubles until the command succeeds.
const minPause, maxPause = 100 * time.Millisecond, 10 * time.Second

// errLate is the cause of the cancellation when no message arrives within --timeout.
var errLate = errors.New("no message in time")

// consumer passes deliveries to a sink, and settles them.
type consumer struct {
	consumeOptions
	client *client.Client
	to     sink
	warn   func(format string, args ...any)
	late   *time.Timer   // runs while the consumer waits for a message; nil without --timeout
	pause  time.Duration // after the last failure; 0 after a success

	passed     atomic.Int64 // the number of messages that the sink has accepted
	printed    printedMessages
	acks       acknowledgements
	started    time.Time
	lastAt     time.Time // when the last message was passed on
	lastOffset int64     // of that message, in a stream
	losses     uint64    // the number of connections that were lost before the last delivery
	readerQuit bool
}

func (k *consumer) endsWhenEmpty() bool { return !k.follow && k.count == 0 }
func (k *consumer) hasAll() bool        { return k.count > 0 && k.passed.Load() >= k.count }

// run passes messages to the sink that open returns. It returns nil after Ctrl-C, after as many messages as
// --count asks for, when the queue is empty, and when the reader of the output has quit.
func (k *consumer) run(interruptible context.Context, open func(failed func(error)) sink) error {
	ctx, cancel := context.WithCancelCause(interruptible)
	defer cancel(nil)
	k.to = open(cancel)
	defer k.to.Close()
	if k.timeout > 0 {
		k.late = time.AfterFunc(k.timeout, func() { cancel(errLate) })
		defer k.late.Stop()
	}
	grace := readerGrace
	if k.executes {
		grace = commandGrace
	}
	patient, stop := withGrace(interruptible, grace)
	defer stop()
	receive := k.receive
	if k.stream != nil {
		receive = k.read
	}
	err := receive(ctx, patient)
	err = cmp.Or(k.to.Flush(), err, context.Cause(ctx))
	switch {
	case errors.Is(err, handover.ErrReaderQuit):
		k.readerQuit = true
		return readerQuit(k.mode)
	case errors.Is(err, errLate) && !k.follow:
		return exit.Errorf(exit.Timeout, "", "no message for %v; %s received", k.timeout, ui.Plural(k.passed.Load(), "message"))
	case errors.Is(err, errLate), errors.Is(err, context.Canceled):
		return nil
	case isFailure(err):
		return exit.Errorf(exit.Failure, "with --follow, consume goes on after a failure", "%w; its message was not acknowledged", err)
	}
	return err
}

func (k *consumer) config() client.ConsumerConfig {
	config := client.ConsumerConfig{
		Name: "mirrormq-consume", Prefetch: cmp.Or(k.prefetch, -1), Exclusive: k.exclusive, UntilEmpty: k.endsWhenEmpty(),
		Identities: true, MayQuit: k.mayQuit, Flush: k.to.Flush, Arguments: client.Headers{entry.VisitorKey: true},
	}
	if k.mode == never {
		config.Arguments[entry.OnlookerKey] = true
	}
	if k.arguments["x-stream-offset"] == nil { // Only a stream refuses this default. The command would wait there for ever.
		config.Arguments["x-priority"] = 0
	}
	maps.Copy(config.Arguments, k.arguments)
	return config
}

// receive passes on the messages of a queue. Unacknowledged messages return to the queue when the loop ends. The
// context patient outlasts an interruption, for the message in hand.
func (k *consumer) receive(ctx, patient context.Context) error {
	for d, err := range k.client.Deliveries(ctx, k.queue, k.config()) {
		if err != nil && exit.ReplyOf(err).QueueType == "stream" {
			return exit.Errorf(exit.Usage, "say where to begin, such as with --offset first", "%q is a stream", k.queue)
		} else if err != nil {
			return err
		}
		if err := k.take(ctx, patient, d); err != nil {
			return err
		}
		if k.hasAll() {
			return k.to.Flush()
		}
	}
	return nil
}

// take passes a delivery on, and settles it.
func (k *consumer) take(ctx, patient context.Context, d *client.Delivery) error {
	k.losses = k.client.Stats().Reconnects
	if k.printed.has(d) {
		if err := k.to.Flush(); err != nil || k.mode == never {
			return err
		}
		k.acks.repeat(d)
		return nil
	}
	m := messageOf(&d.Message, d.Redelivered)
	err := k.pass(ctx, patient, &m, func() {
		if k.mode != never {
			k.acks.send(d)
		}
	})
	switch {
	case err == nil:
		k.printed.add(d)
	case isFailure(err):
		_ = d.Fail() // If the connection is gone, the message returns anyway.
		if k.follow {
			return nil
		}
	}
	return err
}

// pass gives a message to the sink. If the command of --exec fails, pass returns after a pause.
func (k *consumer) pass(ctx, patient context.Context, m *amqpjson.Message, safe func()) error {
	if k.late != nil && k.late.Stop() { // A slow reader or command is no lack of messages.
		defer k.late.Reset(k.timeout)
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	err := k.to.put(patient, m, safe)
	if isFailure(err) {
		return k.pauseAfter(ctx, err)
	}
	if err == nil {
		k.passed.Add(1)
		k.lastAt, k.pause = time.Now(), 0
	}
	return err
}

// pauseAfter returns the failure after a pause, unless ctx ends first. Ctrl-C also reaches the command, which may end
// before ctx does. The pause keeps that from counting as a failure.
func (k *consumer) pauseAfter(ctx context.Context, failure error) error {
	k.pause = min(max(2*k.pause, minPause), maxPause)
	if k.follow && ctx.Err() == nil {
		k.warn("%v; going on in %v", failure, k.pause)
	}
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(k.pause):
		return failure
	}
}

func isFailure(err error) bool {
	_, is := errors.AsType[commandFailure](err)
	return is
}

// summary describes the run. The reported duration excludes the wait after the last message.
func (k *consumer) summary() string {
	passed, acked := k.passed.Load(), k.acks.count()
	n, verb := acked, "acknowledged"
	switch {
	case k.stream != nil:
		n, verb = passed, "received"
	case k.mode == never:
		n, verb = passed, "put back"
	}
	text := ui.Plural(n, "message") + " " + verb
	if n > 1 {
		took := k.lastAt.Sub(k.started)
		text += fmt.Sprintf(" in %v (%s)", took.Round(time.Millisecond), ui.PerSecond(n, took))
	}
	if n < passed {
		text += fmt.Sprintf("; %s more may be both in the output and in the queue", ui.Thousands(passed-n))
	}
	switch {
	case k.stream == nil && k.mode == never && n > 0:
		text += "; " + requeueNote
	case k.readerQuit:
		text += "; the reader has quit"
	case k.stream != nil && k.stream.StoreAs == "" && n > 0:
		text += fmt.Sprintf("; to continue, use --offset %d", k.lastOffset+1)
	case acked > 0 && k.client.Stats().Reconnects > k.losses:
		text += "; the connection broke, so the broker may have missed the last acks"
	}
	return text
}
