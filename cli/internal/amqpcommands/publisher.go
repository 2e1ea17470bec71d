package amqpcommands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/time/rate"

	"github.com/mirrormq/mirrormq/cli/internal/diagnose"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/client"
)

// maxWindow is the largest number of unconfirmed messages that the SDK (package client) allows.
const maxWindow = 4000

// tellReturnsAfter is the delay between the first returned message and the warning about it.
const tellReturnsAfter = 500 * time.Millisecond

// stallTime is how long the confirms may stand still before the command looks for the cause.
const stallTime = 1500 * time.Millisecond

// errUndelivered stops the sending after a message was returned or nacked. The counts then give the command's error.
var errUndelivered = errors.New("a message was not delivered")

// source yields the messages to publish.
type source interface {
	// next returns the next message, or io.EOF after the last.
	next(ctx context.Context) (outgoing, error)
	// warning describes suspicious messages that were published anyway, or is "".
	warning() string
}

// outgoing is a message to publish.
type outgoing struct {
	message client.Message
	at      place
}

// unconfirmed is a message that was handed to the SDK.
type unconfirmed struct {
	confirmation client.Confirmation
	at           place
}

// publisher sends messages, and limits the number of unconfirmed ones to its window.
//
// It uses two goroutines: publisher.run publishes, and publisher.settle waits for the confirms in
// order. A fatal error in publisher.settle cancels the publishing.
type publisher struct {
	vhost string // the value of --vhost, for hints
	// ledger is nil unless the messages are records. The goroutine of publisher.settle owns it until that goroutine ends.
	ledger  *ledger
	input   *textInput // nil unless the messages come from a text
	confirm bool
	window  int
	rate    float64       // messages per second; 0 means no limit
	timeout time.Duration // maximum wait for a confirm; 0 means no limit
	quorum  string        // the value of --ack-quorum, or ""

	producer atomic.Pointer[client.Producer] // nil until publisher.run has made it

	sent    atomic.Int64
	settled atomic.Int64 // acked, nacked or returned
	nacked  atomic.Int64

	returns struct { // owned by the goroutine of publisher.settle until that goroutine ends
		count int64
		first *client.UnroutableError
		since time.Time
		told  bool
	}
	tell func(format string, args ...any) // prints a warning while the command runs
}

// run publishes every message and waits for all confirms. If ctx is cancelled, it still waits briefly
// for the pending confirms.
func (p *publisher) run(ctx context.Context, c *client.Client, from source) error {
	config := client.ProducerConfig{Name: "mirrormq-publish", Window: min(p.window, maxWindow), Timeout: p.timeout}
	if p.timeout == 0 {
		config.Timeout = -1
	}
	if !isLeaderOnly(p.quorum) { // That one raises no quorum.
		config.AckQuorum = p.quorum
	}
	producer, err := c.NewProducer(ctx, config)
	if err != nil {
		return err
	}
	p.producer.Store(producer)
	// Cancelling stops only the publishing. publisher.settle still waits for the pending confirms.
	sending, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	pending := make(chan unconfirmed, config.Window)
	settled := make(chan error, 1)
	go func() { settled <- p.settle(ctx, pending, cancel) }()
	sendErr := p.send(sending, producer, from, pending)
	close(pending)
	return p.outcome(<-settled, sendErr)
}

// watchStalls prints the cause as soon as the confirms stall, because the timeout may be far away. It
// asks the brokers once for each stall. The caller must call stop.
func (p *publisher) watchStalls(c *cli.Context) (stop func()) {
	ctx, cancel := context.WithCancel(c.Context)
	asking := *c
	asking.Context = ctx
	var watching sync.WaitGroup
	watching.Go(func() {
		ticks := time.Tick(stallTime)
		toldOfQuorum := int64(-1)
		for sent, settled, asked := int64(0), int64(0), int64(-1); ; sent, settled = p.sent.Load(), p.settled.Load() {
			select {
			case <-ticks:
			case <-ctx.Done():
				return
			}
			if sent <= settled || p.settled.Load() != settled {
				continue
			}
			// The broker needs a while to miss a silent one, so look at each tick.
			if missing := p.producer.Load().MissingQuorum(); missing != nil && toldOfQuorum != settled {
				toldOfQuorum = settled
				p.tell("%v; still waiting for a confirm", missing)
			}
			if asked == settled {
				continue
			}
			asked = settled
			if cause := diagnose.OfCluster(&asking); cause != nil {
				p.tell("%s; still waiting for a confirm", cause.Text)
			}
		}
	})
	return func() {
		cancel()
		watching.Wait()
	}
}

// declare declares the queue. The SDK would try forever, so the publisher's timeout applies.
func (p *publisher) declare(ctx context.Context, c *client.Client, queue string) error {
	if p.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, p.timeout)
		defer cancel()
	}
	err := c.Declare(ctx, client.Queue{Name: queue})
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return exit.Guessf(exit.Timeout, "see mirrormq status", "queue %q was not declared within %v", queue, p.timeout)
	}
	return err
}

// send publishes until there are no more messages.
func (p *publisher) send(ctx context.Context, producer *client.Producer, from source, pending chan<- unconfirmed) error {
	limit := rate.NewLimiter(rate.Inf, 1)
	if p.rate > 0 {
		limit = rate.NewLimiter(rate.Limit(p.rate), max(1, int(p.rate/100)))
	}
	for {
		m, err := from.next(ctx)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := limit.Wait(ctx); err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		confirmation, err := producer.PublishAsync(ctx, m.message)
		if errors.Is(context.Cause(ctx), errUndelivered) && err != nil {
			return errUndelivered
		}
		if err != nil {
			return m.at.explain(err)
		}
		p.sent.Add(1)
		pending <- unconfirmed{confirmation, m.at}
	}
}

// settle waits for the confirm of each message, in the order in which the messages were sent. A nacked
// or returned message is only counted here; publisher.outcome later turns the counts into an error.
// Any other error stops the sending, and so does the first failure of a record or of a pipe's line. settle always reads
// pending to its end.
func (p *publisher) settle(ctx context.Context, pending <-chan unconfirmed, stopSending context.CancelCauseFunc) (fatal error) {
	waiting, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(closeTimeout, cancel) })()
	for m := range pending {
		if fatal != nil {
			continue
		}
		err := m.confirmation.Wait(waiting)
		failure := p.count(err)
		isLost := err != nil && (p.confirm || !errors.Is(err, client.ErrNacked)) // --confirm=false ignores nacks.
		if !isLost {
			p.input.forget(m.at.bytes)
		}
		switch {
		case p.ledger == nil && failure != nil:
			fatal = failure
			stopSending(failure)
		case p.ledger == nil && isLost && p.input.isOneOff():
			stopSending(errUndelivered)
		case p.ledger == nil:
		case err == nil:
			p.ledger.published.add(span{m.at.number, m.at.number})
		default:
			p.ledger.fail(m.at, cmp.Or(failure, p.withReturnHint(err)))
			stopSending(err)
		}
	}
	return fatal
}

// count counts a message that was confirmed, nacked or returned. It returns an error for any other result.
func (p *publisher) count(result error) error {
	missing, lacksQuorum := errors.AsType[*client.QuorumError](result)
	switch returned, isReturned := errors.AsType[*client.UnroutableError](result); {
	case result == nil:
	case isReturned:
		p.returned(returned)
	case lacksQuorum && errors.Is(result, client.ErrTimeout):
		return exit.Errorf(exit.Timeout, "bring the broker back, or choose a lower ack quorum: see mirrormq status", "no confirm for %v: %w", p.timeout, missing)
	case errors.Is(result, client.ErrTimeout):
		return exit.Guessf(exit.Timeout, "the broker is overloaded, blocked by an alarm, or has lost its majority: see mirrormq status",
			"no confirm for %v", p.timeout)
	case errors.Is(result, client.ErrNacked):
		p.nacked.Add(1)
	default:
		return result
	}
	p.settled.Add(1)
	return nil
}

// withReturnHint gives the error of a returned message its exit code and hint. Other errors stay as they are.
func (p *publisher) withReturnHint(err error) error {
	if r, isReturned := errors.AsType[*client.UnroutableError](err); isReturned {
		return exit.Errorf(exit.Undelivered, p.unroutableHint(), "the message came back unroutable: exchange %q, routing key %q", r.Exchange, r.RoutingKey)
	}
	return err
}

// returned counts a returned message. If messages keep coming back for longer than
// tellReturnsAfter, the method prints one warning, because the command may run forever and so never
// report its final error. A command that ends before that delay prints only the final error.
func (p *publisher) returned(message *client.UnroutableError) {
	if p.returns.count++; p.returns.count == 1 {
		p.returns.first, p.returns.since = message, time.Now()
	}
	if !p.returns.told && time.Since(p.returns.since) > tellReturnsAfter {
		p.returns.told = true
		p.tell("messages come back unroutable; %s", ui.AsTyped(p.unroutableHint()))
	}
}

// unroutableHint returns the hint for unroutable messages.
func (p *publisher) unroutableHint() string {
	r := p.returns.first
	switch {
	case ui.BlanksAround(r.RoutingKey) != "":
		return ui.BlanksAround(r.RoutingKey)
	case r.Exchange == "":
		return "declare the queue: " + ui.CommandLine("queue declare", p.vhost, []string{r.RoutingKey}) + ", or publish with --declare"
	}
	return "bind a queue: " + ui.CommandLine("bind", p.vhost, []string{r.Exchange, "QUEUE"}, "--routing-key", r.RoutingKey)
}

// outcome returns the most informative error. The order is: a failure while waiting for confirms,
// returned messages, a failure to send, nacked messages.
func (p *publisher) outcome(settling, sending error) error {
	if p.ledger != nil {
		return p.ledger.outcome(p.acked(), sending)
	}
	tell := func(err error) error {
		f := *exit.Classify(err)
		if p.confirm && p.sent.Load() > 0 {
			f.Err = fmt.Errorf("%w; %s of %s confirmed", f.Err, ui.Thousands(p.acked()), ui.Plural(p.sent.Load(), "message"))
		}
		return &f
	}
	if settling != nil {
		return tell(settling)
	}
	if p.returns.count > 0 {
		r := p.returns.first
		return exit.Errorf(exit.Undelivered, p.unroutableHint(), "%s of %s came back unroutable (%d %s): exchange %q, routing key %q",
			ui.Thousands(p.returns.count), ui.Plural(p.sent.Load(), "message"), r.Code, r.Text, r.Exchange, r.RoutingKey)
	}
	if sending != nil && !errors.Is(sending, errUndelivered) {
		return tell(sending)
	}
	if n := p.nacked.Load(); n > 0 && p.confirm {
		return exit.Guessf(exit.Undelivered, "the queue is full, or its group has no majority: see mirrormq status",
			"%s of %s %w", ui.Thousands(n), ui.Plural(p.sent.Load(), "message"), exit.ErrNacked)
	}
	return nil
}

func (p *publisher) acked() int64 { return p.settled.Load() - p.nacked.Load() - p.returns.count }

// result returns the summary for --json.
func (p *publisher) result(took time.Duration) publishResult {
	r := publishResult{Published: p.sent.Load(), Returned: p.returns.count, Nacked: p.nacked.Load(), Seconds: took.Seconds()}
	if p.confirm {
		r.Confirmed = p.acked()
	}
	return r
}

// summarize prints the summary for the user.
func (p *publisher) summarize(w io.Writer, took time.Duration) {
	n := p.sent.Load()
	text := fmt.Sprintf("%s published", ui.Plural(n, "message"))
	if p.confirm {
		text += fmt.Sprintf(", %s confirmed", ui.Thousands(p.acked()))
	}
	if p.returns.count > 0 {
		text += fmt.Sprintf(", %s returned", ui.Thousands(p.returns.count))
	}
	if n > 1 {
		text += fmt.Sprintf(" in %v (%s)", took.Round(time.Millisecond), ui.PerSecond(n, took))
	}
	_, _ = fmt.Fprintln(w, text)
}
