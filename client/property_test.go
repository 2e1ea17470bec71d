package client_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/client/mirrormqtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/ledger"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
)

var (
	firstSeed = flag.Uint64("seed", 0, "the first seed of the property test; 0 for a random one")
	seedCount = flag.Int("seeds", 0, "how many seeds the property test plays; 0 for a few")
)

// A seed chooses the calls of four goroutines, the step at which each call's context ends, and the byte at which each
// connection breaks. It doesn't fix the order of the goroutines, so repeat a failed seed with -count.
//
// The test is not parallel, because it counts the SDK's goroutines.
func TestNoCallPanicsLeaksOrLosesAMessage(t *testing.T) {
	first, count := *firstSeed, *seedCount
	if first == 0 {
		first = 1 + rand.Uint64N(1e9)
	}
	if count == 0 {
		count = testsupport.Size(24, 8)
	}
	server := mirrormqtest.Start(t, mirrormqtest.HTTP())
	for seed := first; seed < first+uint64(count) && !t.Failed(); seed++ {
		fmt.Printf("-seed %d -seeds 1\n", seed) // A panic in another goroutine would lose the test's log.
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			before := len(goroutinesOfSDK())
			newTrial(t, server, seed).play()
			for begun := time.Now(); len(goroutinesOfSDK()) > before; runtime.Gosched() {
				if time.Since(begun) > patience {
					t.Fatalf("these goroutines outlive their client:\n%s", strings.Join(goroutinesOfSDK(), "\n\n"))
				}
			}
		})
	}
}

// goroutinesOfSDK returns the stacks of the goroutines that the SDK or its AMQP library runs.
func goroutinesOfSDK() (stacks []string) {
	buffer := make([]byte, 1<<20)
	for stack := range strings.SplitSeq(string(buffer[:runtime.Stack(buffer, true)]), "\n\n") {
		if strings.Contains(stack, "mirrormq/client.") || strings.Contains(stack, "amqp091-go") {
			stacks = append(stacks, stack)
		}
	}
	return stacks
}

// trial is the run of one seed. Its queue "work" has a dead-letter queue, and "plain" has none.
type trial struct {
	t       *testing.T
	server  *mirrormqtest.Server
	seed    uint64
	breaks  bool // connections break; otherwise "work" has a delivery limit, which no sound message may reach
	network *proxy.Proxy
	steps   steps
	ledger  ledger.Ledger[string] // by body
	results sync.Map              // by body: a func() error with the result of the publish, once the client is closed
}

func newTrial(t *testing.T, server *mirrormqtest.Server, seed uint64) *trial {
	return &trial{t: t, server: server, seed: seed, breaks: seed%3 != 0}
}

func (tr *trial) queue(name string) string { return fmt.Sprint(name, ".", tr.seed) }

func (tr *trial) queues() []client.Declaration {
	work := client.Queue{Name: tr.queue("work"), Type: client.QuorumQueue, DeadLetter: &client.DeadLetter{RoutingKey: tr.queue("dead")}}
	if !tr.breaks {
		work.DeliveryLimit = 1
	}
	return []client.Declaration{
		work, client.Queue{Name: tr.queue("dead")}, client.Queue{Name: tr.queue("plain")}, client.Queue{Name: tr.queue("calls")},
		client.Queue{Name: tr.queue("stream"), Type: client.StreamQueue},
	}
}

func (tr *trial) play() {
	t := tr.t
	admin, err := client.Dial(deadline(t), tr.server.URL(), quick())
	testsupport.Must(t, err)
	declare(t, admin, tr.queues()...)
	backlog := &actor{trial: tr, random: rand.New(rand.NewPCG(tr.seed, 0)), producer: producer(t, admin, client.ProducerConfig{})}
	backlog.publishBatch(deadline(t))

	var through string
	tr.network, through = newProxy(t, tr.server.URL())
	tr.network.Rewrite(tr.newWire(rand.New(rand.NewPCG(tr.seed, 1))))
	config := quick()
	config.Logger = slog.New(slog.DiscardHandler)
	c := untilItWorks(backlog, func(ctx context.Context) (*client.Client, error) { return client.Dial(ctx, through, config) })
	states := c.Watch()
	shared := untilItWorks(backlog, func(ctx context.Context) (*client.Producer, error) {
		return c.NewProducer(ctx, client.ProducerConfig{Window: 1 + backlog.random.IntN(20)})
	})
	var actors sync.WaitGroup
	for i := range uint64(4) {
		a := &actor{trial: tr, random: rand.New(rand.NewPCG(tr.seed, 2+i)), client: c, producer: shared}
		actors.Go(a.act)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		actors.Wait()
		_ = backlog.withContext(c.Close) // Its context may end.
		for range states {
		}
	}()
	select {
	case <-ended:
	case <-time.After(patience):
		t.Fatalf("calls go on although their contexts have ended:\n%s", strings.Join(goroutinesOfSDK(), "\n\n"))
	}
	tr.audit()
	testsupport.Must(t, errors.Join(admin.Delete(deadline(t), tr.queues()...), admin.Close(deadline(t))))
}

// untilItWorks repeats a call until neither its context nor its connection ends too early.
func untilItWorks[T any](a *actor, call func(context.Context) (T, error)) (result T) {
	for range 1000 {
		err := a.withContext(func(ctx context.Context) (err error) {
			result, err = call(ctx)
			return err
		})
		if err == nil {
			return result
		}
	}
	a.t.Fatal("a call has failed 1,000 times")
	return result
}

// steps counts a trial's events: each write of the client, and each call of a handler.
type steps struct {
	mu    sync.Mutex
	count int
	due   map[int][]func()
}

// after calls end after n more steps.
func (s *steps) after(n int, end func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n == 0 {
		end()
		return
	}
	if s.due == nil {
		s.due = map[int][]func(){}
	}
	s.due[s.count+n] = append(s.due[s.count+n], end)
}

func (s *steps) take() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.count++
	for _, end := range s.due[s.count] {
		end()
	}
	delete(s.due, s.count)
}

// wire passes a connection's bytes to the broker, and breaks after the last one that it allows.
type wire struct {
	io.Reader
	steps *steps
}

func (w wire) Read(b []byte) (int, error) {
	defer w.steps.take()
	return w.Reader.Read(b)
}

func (tr *trial) newWire(random *rand.Rand) func(io.Reader) io.Reader {
	var mu sync.Mutex
	return func(sent io.Reader) io.Reader {
		mu.Lock()
		defer mu.Unlock()
		if tr.breaks {
			sent = io.LimitReader(sent, random.Int64N(1<<(10+random.IntN(6))))
		}
		return wire{sent, &tr.steps}
	}
}

// audit checks that each confirmed message is acked, dead or in its queue, and that no refused message is anywhere.
func (tr *trial) audit() {
	t := tr.t
	conn, err := amqp091.Dial(tr.server.URL())
	testsupport.Must(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	testsupport.Must(t, err)
	queued := map[string]bool{}
	for begun := time.Now(); ; {
		for _, name := range []string{"work", "plain", "dead"} {
			tr.empty(ch, name, queued)
		}
		missing := tr.missing(queued)
		if len(missing) == 0 || t.Failed() {
			return
		}
		endPauses(t, tr.server, tr.queue("plain"))
		if time.Since(begun) > patience { // Retries and the messages of broken connections come a little later.
			t.Fatalf("BROKEN PROMISE: these confirmed messages are not acked, and in no queue: %s", missing)
		}
	}
}

// empty moves the bodies of a queue's ready messages into a set.
func (tr *trial) empty(ch *amqp091.Channel, name string, queued map[string]bool) {
	for {
		d, ok, err := ch.Get(tr.queue(name), true)
		testsupport.Must(tr.t, err)
		if !ok {
			return
		}
		queued[string(d.Body)] = true
		if name == "dead" && isSound(d.Body) {
			tr.t.Errorf("BROKEN PROMISE: %s has never failed, but is dead: %v", d.Body, d.Headers)
		}
	}
}

// missing returns the confirmed messages that are not found yet.
func (tr *trial) missing(queued map[string]bool) (missing []string) {
	for _, body := range tr.ledger.Select(func(m ledger.Message) bool { return len(m.Deliveries) > 0 }) {
		if _, wasPublished := tr.results.Load(body); !wasPublished {
			tr.t.Errorf("BROKEN PROMISE: %s has arrived, but was never published", body)
		}
	}
	for key, result := range tr.results.Range {
		body := key.(string)
		m := tr.ledger.Message(body)
		switch err := result.(func() error)(); {
		case err == nil && m.Acks == 0 && !queued[body]:
			missing = append(missing, body)
		case err == nil, errors.Is(err, client.ErrUnconfirmed):
		case !errors.Is(err, client.ErrNotSent) && !errors.Is(err, client.ErrClosed) && !errors.Is(err, client.ErrNacked):
			tr.t.Errorf("the publish of %s ended with %v, want an error that tells its outcome", body, err)
		case len(m.Deliveries) > 0 || queued[body]:
			tr.t.Errorf("BROKEN PROMISE: the publish of %s ended with %v, but the message has arrived", body, err)
		}
	}
	return missing
}
