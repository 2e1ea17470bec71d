package client_test

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/client/mirrormqtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// readNamed returns the bodies that a reader gets. It fails at the body "failAt".
func readNamed(t *testing.T, c *client.Client, from client.Position, failAt string) (bodies string) {
	t.Helper()
	for r, err := range c.Read(deadline(t), "q", client.ReaderConfig{StoreAs: "n", From: from, UntilEnd: true}) {
		if err != nil {
			t.Fatal(err)
		}
		bodies += string(r.Body)
		if string(r.Body) == failAt {
			break
		}
	}
	return bodies
}

func TestANamedReaderSkipsNoUnhandledMessage(t *testing.T) {
	parallel(t)
	if *onRabbitMQ {
		t.Skip("RabbitMQ stores no offsets over AMQP")
	}
	p, url := newProxy(t, start(t))
	c := dial(t, url, quick())
	declare(t, c, stream)
	readNamed(t, c, client.Next(), "")
	publish(t, c, "q", "a", "b", "c", "d")
	for _, step := range [][2]string{{"a", "a"}, {"c", "abc"}, {"", "cd"}, {"", ""}} {
		if got := readNamed(t, c, client.Next(), step[0]); got != step[1] {
			t.Fatalf("a reader that fails at %q got %q, want %q", step[0], got, step[1])
		}
	}
	publish(t, c, "q", "e", "f", "g")
	got := ""
	for r, err := range c.Read(deadline(t), "q", client.ReaderConfig{StoreAs: "n", UntilEnd: true, Prefetch: 1}) {
		if err != nil {
			t.Fatal(err)
		}
		got += string(r.Body)
		p.Cut() // The ack is lost.
	}
	if got += readNamed(t, c, client.AtTime(time.Unix(1, 0)), ""); got != "efg" {
		t.Errorf("got %q across reconnects and a restart, want efg", got)
	}
}

func TestANamedReaderRefusesABrokerThatStoresNothing(t *testing.T) {
	parallel(t)
	c := dial(t, start(t), quick())
	declare(t, c, stream)
	if !*onRabbitMQ {
		readNamed(t, c, client.Next(), "")
		c.HideNamedReaders()
	}
	if _, err := pull(t, c, client.ReaderConfig{StoreAs: "n"})(); !errors.Is(err, client.ErrNoStoredOffsets) {
		t.Errorf("got %v, want ErrNoStoredOffsets", err)
	}
}

func TestAReconnectDoesNotUndoAnOperatorsOffset(t *testing.T) {
	parallel(t)
	if *onRabbitMQ {
		t.Skip("RabbitMQ stores no offsets over AMQP")
	}
	server := mirrormqtest.Start(t, mirrormqtest.HTTP())
	p, url := newProxy(t, server.URL())
	c := dial(t, url, quick())
	declare(t, c, stream)
	publish(t, c, "q", "a", "b")
	next := pull(t, c, client.ReaderConfig{StoreAs: "n", From: client.AtOffset(1), Prefetch: 1, UntilEnd: true})
	if _, err := next(); err != nil {
		t.Fatal(err)
	}
	p.Break()
	wait.For(t, "the broker to take the offset", func() bool {
		request, err := http.NewRequest("PUT", server.HTTPURL()+"/api/queues/%2f/q/offsets?name=n", strings.NewReader(`{"offset":-1}`))
		testsupport.Must(t, err)
		request.SetBasicAuth("guest", "guest")
		request.Close = true
		answer, err := http.DefaultClient.Do(request)
		testsupport.Must(t, err)
		defer answer.Body.Close()
		return answer.StatusCode == http.StatusNoContent
	})
	p.Heal()
	if r, err := next(); err != nil || r.Offset != 0 {
		t.Errorf("got %+v and %v, want the message at the offset 0", r, err)
	}
}
