package beside

import (
	"flag"
	"fmt"
	"html"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/mirrormq/mirrormq/client/mirrormqtest"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

var onRabbitMQ = flag.Bool("rabbitmq", false, "test against the local RabbitMQ")

// onRabbitMQ4 guards each known difference of RabbitMQ 4 from both RabbitMQ 3.10 and MirrorMQ.
var onRabbitMQ4 = sync.OnceValue(func() bool { return *onRabbitMQ && peer.Major() == "4" })

// asked represents the broker under test. It holds the broker's URLs for the HTTP API and for AMQP.
type asked struct {
	testing.TB
	url, amqp string
}

// start starts a broker that has nothing declared.
func start(t testing.TB) asked {
	t.Helper()
	if !*onRabbitMQ {
		return startMirrorMQ(t)
	}
	b := systemtest.Start(t, peer.RabbitMQ(t), launch.Config{Dir: t.TempDir(), HTTP: true, Plugins: exchangePlugins})
	return asked{t, b.HTTPURL(), b.URL()}
}

func startMirrorMQ(t testing.TB) asked {
	t.Helper()
	s := mirrormqtest.Start(t, mirrormqtest.HTTP())
	return asked{t, s.HTTPURL(), s.URL()}
}

func (a asked) must(err error) {
	a.Helper()
	testsupport.Must(a, err)
}

func (a asked) ask(method, path, body string) (code int, answer string) {
	a.Helper()
	code, answer, err := systemtest.API{URL: a.url + "/api/"}.Send(a.Context(), method, path, body)
	a.must(err)
	// RabbitMQ 3.10 writes "<" as "&lt;" in some texts, and Go's JSON writes it as "\u003c".
	return code, html.UnescapeString(strings.NewReplacer(`\u003c`, "<", `\u003e`, ">").Replace(answer))
}

// expect sends a request once and checks the response.
func (a asked) expect(method, path, body string, code int, want string) {
	a.Helper()
	if got, answer := a.ask(method, path, body); got != code || !strings.Contains(answer, want) {
		a.Errorf("%s %s %s: got %d %s, want %d %s", method, path, body, got, answer, code, want)
	}
}

// become repeats a request until it gets the expected response.
func (a asked) become(method, path, body string, code int, want string) {
	a.Helper()
	wait.Until(a, method+" "+path+" "+body, func() error {
		if got, answer := a.ask(method, path, body); got != code || !strings.Contains(answer, want) {
			return fmt.Errorf("got %d %s, want %d %s", got, answer, code, want)
		}
		return nil
	})
}

// publish publishes messages with these bodies to a queue.
func (a asked) publish(queue string, bodies ...string) {
	a.Helper()
	for _, body := range bodies {
		a.expect("POST", "exchanges/%2f/amq.default/publish", fmt.Sprintf(`{"properties":{},"routing_key":%q,"payload":%q,"payload_encoding":"string"}`, queue, body), 200, `true`)
	}
}

// has waits until a queue holds messages with these bodies, and no others.
func (a asked) has(queue string, bodies ...string) {
	a.Helper()
	wait.Until(a, "the queue "+queue, func() error {
		_, answer := a.ask("POST", "queues/%2f/"+queue+"/get", `{"count":50,"ackmode":"ack_requeue_true","encoding":"auto"}`)
		var got []string
		for _, message := range strings.Split(answer, `"payload":"`)[1:] {
			body, _, _ := strings.Cut(message, `"`)
			got = append(got, body)
		}
		if !slices.Equal(got, bodies) {
			return fmt.Errorf("it has %q, want %q", got, bodies)
		}
		return nil
	})
}
