package limits

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// needsFullSize skips a test that has no short form.
func needsFullSize(t *testing.T) {
	t.Helper()
	systemtest.Suite(t)
	if testing.Short() {
		t.Skip("skipped with -short")
	}
}

// size returns its second argument with the flag -short, and its first argument otherwise.
func size(full, short int) int {
	if testing.Short() {
		return short
	}
	return full
}

// abuse is one way of overloading the broker. It returns an error if the broker fails to limit the
// load. Before returning, it cleans up anything that would disturb other cases.
type abuse func(ctx context.Context, b *broker) error

var cases = []struct {
	name string
	play abuse
}{
	{"metrics that nobody reads", unreadMetrics},
	{"long expressions", longExpressions},
	{"large arguments", largeArguments},
	{"a full topology", fullTopology},
	{"guessed passwords", guessedPasswords},
	{"consumers with large arguments", consumersWithArguments},
	{"exclusive queues", exclusiveQueues},
	{"unfinished headers", unfinishedHeaders},
	{"unfinished bodies", unfinishedBodies},
	{"a wide transaction", wideTransaction},
	{"returns that nobody reads", unreadReturns},
	{"bodies that nobody reads", unreadBodies},
	{"full route caches", manyRoutes},
	{"clients that die while they are blocked", blockedDeaths},
}

// maxGap is the longest stall allowed for the bystander, a well-behaved client that runs during the
// abuse. The value allows for a contended CPU, and for a memory alarm that lasts until the next
// garbage collection.
const maxGap = 10 * time.Second

// TestCases runs each case alone, and then all at once.
func TestCases(t *testing.T) {
	systemtest.Suite(t)
	b := start(t, systemtest.Binary(t), 1<<30, "--memory-high-watermark", "410MiB")
	testsupport.Must(t, declareQueues(b, "metered", 1000, 20, false))
	err := errors.Join(
		declareFanout(b, wideExchange, 0, 1000),
		declareFanout(b, unreadExchange, firstUnread, firstUnread+unreadQueues()),
		declareMemoryQueue(b),
	)
	testsupport.Must(t, err)
	s, err := standBy(t.Context(), b, "bystander")
	testsupport.Must(t, err)
	defer s.end()
	check := func(t *testing.T, began time.Time) {
		pause(t, time.Second) // Also watch the bystander after the abuse has ended.
		passed, longest, err := s.since()
		if err != nil || passed == 0 || longest > maxGap || b.hasEnded() {
			t.Errorf("has the broker exited: %v; the bystander transferred %d messages, with a longest gap of %v and the error %v; want a running broker and steady progress", b.hasEnded(), passed, longest, err)
		}
		t.Logf("the case took %v; the bystander transferred %d messages, with a gap of at most %v; the broker uses %d MiB",
			time.Since(began).Round(time.Millisecond), passed, longest.Round(time.Millisecond), resident(b.PID(), "VmRSS:")>>20)
	}
	for _, c := range cases {
		if testing.Short() {
			break
		}
		t.Run(c.name, func(t *testing.T) {
			began := time.Now()
			if err := c.play(t.Context(), b); err != nil {
				t.Error(err)
			}
			check(t, began)
		})
	}
	t.Run("all at once", func(t *testing.T) {
		b.crowded = true
		began := time.Now()
		var all sync.WaitGroup
		for _, c := range cases {
			all.Go(func() {
				if err := c.play(t.Context(), b); err != nil {
					t.Errorf("%s: %v", c.name, err)
				}
			})
		}
		all.Wait()
		check(t, began)
	})
}

// declareQueues declares n queues in parallel over several channels of one connection. It then closes
// the connection, so exclusive queues are deleted again.
func declareQueues(b *broker, prefix string, n, channels int, exclusive bool) error {
	connection, err := b.dial()
	if err != nil {
		return err
	}
	defer connection.Close()
	return inParallel(channels, func(i int) error {
		channel, err := connection.Channel()
		for q := i; q < n && err == nil; q += channels {
			_, err = channel.QueueDeclare(fmt.Sprint(prefix, q), !exclusive, false, exclusive, false, nil)
		}
		return err
	})
}

// inParallel runs f n times concurrently and returns one of the errors, if any.
func inParallel(n int, f func(i int) error) error {
	errs := make([]error, n)
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { errs[i] = f(i) })
	}
	all.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// another returns a dialer with the source address 127.0.0.n.
func another(n byte) *net.Dialer {
	return &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, n)}, Timeout: 10 * time.Second}
}

func unreadMetrics(ctx context.Context, b *broker) error {
	from := another(3)
	for range 400 {
		c, err := from.DialContext(ctx, "tcp", b.http)
		if err != nil {
			return err
		}
		defer c.Close()
		if _, err := io.WriteString(c, "GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n"); err != nil && !isCut(err) {
			return err
		}
	}
	began := time.Now()
	if err := b.api().Get(ctx, "/healthz", nil); err != nil {
		return err
	}
	if took := time.Since(began); took > 5*time.Second {
		return fmt.Errorf("/healthz took %v, want at most 5s", took)
	}
	return base.Sleep(ctx, time.Duration(size(15, 2))*time.Second)
}

// isCut reports whether err means that the broker closed the connection.
func isCut(err error) bool {
	var broken *net.OpError
	return errors.As(err, &broken) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

func longExpressions(ctx context.Context, b *broker) error {
	refused := func(method, path, body string) error {
		if status, text, err := b.api().Send(ctx, method, path, body); err != nil || status != http.StatusBadRequest {
			return fmt.Errorf("%s %.40s: %d %.200s, %v, want 400", method, path, status, text, err)
		}
		return nil
	}
	long := url.QueryEscape(strings.Repeat("a{1000}", 3000))
	if status, _, err := b.api().Send(ctx, http.MethodPut, "/api/users/limited", `{"password":"limited","tags":""}`); err != nil || status >= 300 {
		return fmt.Errorf("creating the user \"limited\": status %d, %w", status, err)
	}
	permission := fmt.Sprintf(`{"configure":"","write":"","read":%q}`, strings.Repeat("a{1000}", 580))
	return inParallel(10, func(int) error {
		return errors.Join(
			refused(http.MethodGet, "/api/queues?page=1&use_regex=true&name="+long, ""),
			refused(http.MethodPut, "/api/permissions/%2F/limited", permission),
		)
	})
}

// declareRefused declares an exchange on a channel of its own, and returns the refusal, if any.
func declareRefused(connection *amqp091.Connection, name string, arguments amqp091.Table) (refusal *amqp091.Error, err error) {
	channel, err := connection.Channel()
	if err != nil {
		return nil, err
	}
	err = channel.ExchangeDeclare(name, "fanout", true, false, false, false, arguments)
	if errors.As(err, &refusal) && refusal.Code == amqp091.PreconditionFailed {
		return refusal, nil
	}
	return nil, errors.Join(err, channel.Close())
}

func largeArguments(_ context.Context, b *broker) error {
	connection, err := b.dial()
	if err != nil {
		return err
	}
	defer connection.Close()
	arguments := amqp091.Table{"note": strings.Repeat("n", 125_000)}
	return inParallel(10, func(i int) error {
		for n := range size(450, 20) {
			if refusal, err := declareRefused(connection, fmt.Sprint("large", i, "-", n), arguments); err != nil || refusal == nil {
				return fmt.Errorf("an exchange with 125 kB of arguments was not refused: %w", err)
			}
		}
		return nil
	})
}

// fullTopology declares exchanges with the largest allowed arguments until the topology is full. It
// then deletes their vhost.
func fullTopology(ctx context.Context, b *broker) (err error) {
	vhost := func(method string) error {
		status, text, err := b.api().Send(ctx, method, "/api/vhosts/full", "")
		if err == nil && status >= 300 {
			err = fmt.Errorf("%s vhost: %d %s", method, status, text)
		}
		return err
	}
	if err := vhost(http.MethodPut); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, vhost(http.MethodDelete)) }()
	connection, err := amqp091.DialConfig(b.url("guest", "guest"), amqp091.Config{Vhost: "full"})
	if err != nil {
		return err
	}
	defer connection.Close()
	arguments := amqp091.Table{}
	for i := range 1200 {
		arguments[fmt.Sprintf("%03x", i)] = true
	}
	const most = 5000
	for i := range most {
		refusal, err := declareRefused(connection, fmt.Sprint("full", i), arguments)
		if refusal != nil || err != nil {
			return err
		}
	}
	return fmt.Errorf("the topology accepted %d exchanges with 1,200 arguments each, want a refusal", most)
}

func guessedPasswords(ctx context.Context, b *broker) error {
	from := another(2)
	before := b.lines("login refused")
	guessing, stop := context.WithTimeout(ctx, time.Duration(size(10, 2))*time.Second)
	defer stop()
	guesses := make(chan error, 1)
	var answered atomic.Int64
	go func() {
		guesses <- inParallel(50, func(i int) error {
			for n := 0; guessing.Err() == nil; n++ {
				connection, err := amqp091.DialConfig(b.url("guest", fmt.Sprintf("%d-%d", i, n)), amqp091.Config{
					Dial: func(network, address string) (net.Conn, error) { return from.DialContext(ctx, network, address) },
				})
				if err == nil {
					return errors.Join(errors.New("a wrong password was accepted"), connection.Close())
				}
				if !errors.Is(err, amqp091.ErrCredentials) {
					return fmt.Errorf("a login with a wrong password returned %w, want ErrCredentials", err)
				}
				answered.Add(1)
			}
			return nil
		})
	}()
	var slowest time.Duration
	for guessing.Err() == nil {
		began := time.Now()
		connection, err := b.dial()
		if err != nil {
			return errors.Join(fmt.Errorf("a valid login from another address failed: %w", err), <-guesses)
		}
		slowest = max(slowest, time.Since(began))
		connection.Close()
		_ = base.Sleep(guessing, 100*time.Millisecond)
	}
	err := <-guesses
	if slowest > 5*time.Second {
		err = errors.Join(err, fmt.Errorf("a valid login from another address took %v, want at most 5s", slowest))
	}
	if n := answered.Load(); n == 0 || n > int64(100+60*size(10, 2)) {
		err = errors.Join(err, fmt.Errorf("the broker answered %d password guesses, want at least one, and no more than its rate limit allows", n))
	}
	if lines := b.lines("login refused") - before; lines > 20 {
		err = errors.Join(err, fmt.Errorf("%d log lines about refused logins, want at most 20", lines))
	}
	return err
}

func consumersWithArguments(_ context.Context, b *broker) error {
	connection, err := b.dial()
	if err != nil {
		return err
	}
	defer connection.Close()
	arguments := amqp091.Table{"note": strings.Repeat("n", 125_000)}
	return inParallel(10, func(i int) error {
		channel, err := connection.Channel()
		for n := 0; n < size(765, 50) && err == nil; n++ {
			_, err = channel.Consume("metered0", fmt.Sprint("consumer", i, "-", n), false, false, false, false, arguments)
		}
		return err
	})
}

// exclusiveQueues closes a connection that owns many exclusive queues. The broker may refuse some of
// the queues if another case has filled the topology or the memory.
func exclusiveQueues(_ context.Context, b *broker) error {
	err := declareQueues(b, "exclusive", size(40_000, 1000), 50, true)
	if refusal, ok := errors.AsType[*amqp091.Error](err); ok && refusal.Code == amqp091.PreconditionFailed && b.crowded {
		return nil
	}
	return err
}
