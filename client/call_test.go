package client_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/client/mirrormqtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// echo answers each request in the queue "q" with its own body.
func echo(t *testing.T, c *client.Client) {
	p := producer(t, c, client.ProducerConfig{})
	inBackground(t, func(ctx context.Context) error {
		return c.Consume(ctx, "q", client.ConsumerConfig{Concurrency: 8}, func(ctx context.Context, d *client.Delivery) error {
			return p.Reply(ctx, d, d.Message)
		})
	})
}

func wantEcho(t *testing.T, p *client.Producer, body string) {
	t.Helper()
	if reply, err := p.Call(deadline(t), client.Message{RoutingKey: "q", Body: []byte(body)}); err != nil || string(reply.Body) != body {
		t.Errorf("the reply is %q with the error %v, want %q", reply.Body, err, body)
	}
}

// unanswered starts a call, and returns when its request has been taken from the queue "other".
func unanswered(ctx context.Context, t *testing.T, p *client.Producer, responder *client.Client) (*client.Delivery, <-chan error) {
	t.Helper()
	declare(t, responder, client.Queue{Name: "other"})
	ended := make(chan error, 1)
	go func() {
		_, err := p.Call(ctx, client.Message{RoutingKey: "other"})
		ended <- err
	}()
	return next(t, responder, "other"), ended
}

func TestConcurrentCallsGetTheirOwnReplies(t *testing.T) {
	parallel(t)
	c := setup(t)
	echo(t, c)
	producers := []*client.Producer{producer(t, c, client.ProducerConfig{}), producer(t, c, client.ProducerConfig{NotIdempotent: true, Window: 3})}
	var callers sync.WaitGroup
	for i := range 40 {
		callers.Go(func() {
			for j := range 10 {
				wantEcho(t, producers[i%2], fmt.Sprint(i, j))
			}
		})
	}
	callers.Wait()
	if left := producers[0].WaitingCalls() + producers[1].WaitingCalls(); left > 0 {
		t.Errorf("the producers remember %d calls, want none", left)
	}
}

func TestARequestThatReachesNoQueueFailsAtOnce(t *testing.T) {
	parallel(t)
	c := setup(t)
	echo(t, c)
	p := producer(t, c, client.ProducerConfig{})
	var unroutable *client.UnroutableError
	if _, err := p.Call(deadline(t), client.Message{RoutingKey: "gone", DropUnroutable: true}); !errors.As(err, &unroutable) {
		t.Errorf("a missing queue: %v, want an *UnroutableError", err)
	}
	var refused *client.BrokerError
	if _, err := p.Call(deadline(t), client.Message{Exchange: "gone"}); !errors.As(err, &refused) || refused.Code != 404 || errors.Is(err, client.ErrNoReply) {
		t.Errorf("a missing exchange: %v, want 404", err)
	}
	if _, err := p.Call(deadline(t), client.Message{RoutingKey: "q", TTL: -1}); !errors.Is(err, client.ErrInvalid) {
		t.Errorf("a negative TTL: %v, want ErrInvalid", err)
	}
	if err := p.Reply(deadline(t), &client.Delivery{}, client.Message{}); !errors.Is(err, client.ErrInvalid) {
		t.Errorf("a reply without ReplyTo: %v, want ErrInvalid", err)
	}
	wantEcho(t, p, "on the next channel")
	if left := p.WaitingCalls(); left > 0 {
		t.Errorf("the producer remembers %d calls, want none", left)
	}
}

func TestAWaitingCallEndsAndItsLateReplyIsDropped(t *testing.T) {
	parallel(t)
	for _, how := range []string{"cancel", "cut", "refusal", "close"} {
		t.Run(how, func(t *testing.T) {
			parallel(t)
			url := start(t)
			between, through := newProxy(t, url)
			caller, responder := dial(t, through, logged(t)), dial(t, url, quick())
			declare(t, responder, client.Queue{Name: "q"})
			echo(t, responder)
			p := producer(t, caller, client.ProducerConfig{Timeout: -1})
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			request, ended := unanswered(ctx, t, p, responder)
			want := client.ErrNoReply
			switch how {
			case "cancel":
				want = context.Canceled
				cancel()
			case "cut":
				between.Cut()
			case "refusal":
				_ = p.Publish(deadline(t), client.Message{Exchange: "gone"}) // The broker closes the channel.
			case "close":
				want = client.ErrClosed
				if err := p.Close(deadline(t)); err != nil {
					t.Error(err)
				}
				p = producer(t, caller, client.ProducerConfig{})
			}
			var refused *client.BrokerError
			if err := await(t, ended, "the call's end"); !errors.Is(err, client.ErrNoReply) || !errors.Is(err, want) || errors.As(err, &refused) {
				t.Errorf("the call ended with %v, want ErrNoReply and %v", err, want)
			}
			if err := producer(t, responder, client.ProducerConfig{}).Reply(deadline(t), request, client.Message{Body: []byte("late")}); err != nil {
				t.Errorf("the late reply failed with %v, want nil", err)
			}
			wantEcho(t, p, "afterwards")
			if again := take(t, responder, "other"); len(again) > 0 {
				t.Errorf("the request came %d more times, want it only once", len(again))
			}
		})
	}
}

func TestAnUnconfirmedRequestIsNotRepeated(t *testing.T) {
	t.Parallel()
	url := mirrormqtest.Start(t).URL()
	between, through := newProxy(t, url)
	c := dial(t, through, logged(t))
	declare(t, c, client.Queue{Name: "q"})
	echo(t, dial(t, url, quick()))
	p := producer(t, c, client.ProducerConfig{})
	wantEcho(t, p, "before")
	between.Set(proxy.Drops, proxy.Drops)
	ended := make(chan error, 1)
	go func() {
		_, err := p.Call(t.Context(), client.Message{RoutingKey: "q"})
		ended <- err
	}()
	wait.For(t, "the second request", func() bool { return c.Stats().Published == 2 })
	between.Cut()
	if err := await(t, ended, "the call's end"); !errors.Is(err, client.ErrNoReply) || errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("the call ended with %v, want ErrNoReply when the connection breaks", err)
	}
	wantEcho(t, p, "afterwards")
}

func TestTheProducersTimeoutBoundsACall(t *testing.T) {
	parallel(t)
	p := producer(t, setup(t), client.ProducerConfig{Timeout: 100 * time.Millisecond})
	wait.For(t, "a request that is sent in time", func() bool {
		_, err := p.Call(t.Context(), client.Message{RoutingKey: "q"})
		if !errors.Is(err, client.ErrNoReply) && !errors.Is(err, client.ErrNotSent) {
			t.Fatalf("a call without a responder ended with %v, want ErrNoReply", err)
		}
		return errors.Is(err, client.ErrNoReply)
	})
}

func TestACallCrossesTheClusterAndSurvivesABroker(t *testing.T) {
	parallel(t)
	cluster := startCluster(t)
	caller, responder := dial(t, cluster.Brokers[0].URL(), logged(t)), dial(t, cluster.Brokers[1].URL(), logged(t))
	declare(t, responder, client.Queue{Name: "q"})
	echo(t, responder)
	p := producer(t, caller, client.ProducerConfig{})
	wantEcho(t, p, "before")
	cluster.Kill(cluster.Brokers[0])
	wait.For(t, "a reply after the failover", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		_, err := p.Call(ctx, client.Message{RoutingKey: "q"})
		if err != nil && !errors.Is(err, client.ErrNoReply) && !errors.Is(err, client.ErrNotSent) {
			t.Errorf("a call during the failover ended with %v, want a reply, ErrNoReply or ErrNotSent", err)
		}
		return err == nil
	})
}

func TestServeAnswersOnlyWhileItRuns(t *testing.T) {
	parallel(t)
	c := dial(t, start(t), logged(t))
	p := producer(t, c, client.ProducerConfig{})
	call := func(body string) (client.Message, error) {
		return p.Call(deadline(t), client.Message{RoutingKey: "q", Body: []byte(body)})
	}
	lacksServer := func(body string) bool {
		_, err := call(body)
		_, is := errors.AsType[*client.UnroutableError](err)
		return is
	}
	if !lacksServer("early") {
		t.Error("a call before Serve got no *UnroutableError")
	}
	served := map[string]int{}
	stop := inBackground(t, func(ctx context.Context) error {
		return c.Serve(ctx, "q", client.ConsumerConfig{}, func(_ context.Context, d *client.Delivery) (client.Message, error) {
			served[string(d.Body)]++
			switch string(d.Body) {
			case "error":
				return client.Message{}, errors.New("out of tea")
			case "panic":
				panic("out of cups")
			case "invalid":
				return client.Message{TTL: -1}, nil
			}
			return d.Message, nil
		})
	})
	wait.For(t, "the server", func() bool { return !lacksServer("first") })
	wantEcho(t, p, "echo")
	for body, want := range map[string]string{"error": "out of tea", "panic": "out of cups", "invalid": "TTL"} {
		_, err := call(body)
		if failed, is := errors.AsType[*client.ServerError](err); !is || !strings.Contains(failed.Text, want) {
			t.Errorf("the call %q ended with %v, want a *ServerError with %q", body, err, want)
		}
	}
	stop()
	if got, want := fmt.Sprint(served), "map[echo:1 error:1 first:1 invalid:1 panic:1]"; got != want {
		t.Errorf("the server got %s, want %s", got, want)
	}
	wait.For(t, "the queue's end", func() bool {
		_, err := c.Inspect(deadline(t), "q")
		return client.KindOf(err) == client.KindNoQueue
	})
	if !lacksServer("late") {
		t.Error("a call after Serve got no *UnroutableError")
	}
}

func TestARequestLivesOnlyAsLongAsItsCall(t *testing.T) {
	parallel(t)
	c := setup(t)
	ctx, cancel := context.WithCancel(t.Context())
	request, ended := unanswered(ctx, t, producer(t, c, client.ProducerConfig{Timeout: time.Hour}), c)
	if request.TTL <= time.Hour/2 || request.TTL > time.Hour+time.Millisecond {
		t.Errorf("the request's TTL is %v, want the hour for which its call waits", request.TTL)
	}
	cancel()
	await(t, ended, "the call's end")
}
