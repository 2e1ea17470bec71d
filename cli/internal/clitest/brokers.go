package clitest

import (
	"context"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"syscall"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// FakeAPI serves fixed responses, keyed by escaped path. It accepts only the user "guest".
func FakeAPI(t *testing.T, answers map[string]string) string {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, password, _ := r.BasicAuth()
		if user != "guest" || password != "guest" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		answer, ok := answers[r.URL.EscapedPath()]
		if !ok {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		_, _ = w.Write([]byte(answer))
	}))
	t.Cleanup(s.Close)
	return s.URL
}

// URLVariable is the environment variable that points these tests at another AMQP broker, such as
// RabbitMQ. If it is unset, each test starts a MirrorMQ broker.
const URLVariable = "MIRRORMQ_TEST_URL"

// StartBroker runs a MirrorMQ broker until the test ends.
func StartBroker(t *testing.T) (amqpURL, apiURL string) {
	t.Helper()
	return StartBrokerIn(t, t.TempDir())
}

// StartBrokerIn is like StartBroker, with a given data directory.
func StartBrokerIn(t *testing.T, data string) (amqpURL, apiURL string) {
	t.Helper()
	b, err := broker.Start(context.Background(), broker.Config{
		Name: "b1", Data: data, AMQP: "127.0.0.1:0", HTTP: "127.0.0.1:0",
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.Stop(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return "amqp://guest:guest@" + b.AMQPAddr().String() + "/", "http://guest:guest@" + b.HTTPAddr().String()
}

// Connect opens an AMQP connection with one channel. The connection is closed when the test ends.
func Connect(t *testing.T, url string) (*amqp091.Connection, *amqp091.Channel) {
	t.Helper()
	connection, err := amqp091.Dial(url)
	testsupport.Must(t, err)
	t.Cleanup(func() { _ = connection.Close() }) // The broker may have closed the connection.
	channel, err := connection.Channel()
	testsupport.Must(t, err)
	return connection, channel
}

// Shell runs commands against one broker.
type Shell struct{ URL string }

// Run runs a command line with --url set to the broker.
func (c Shell) Run(t *testing.T, stdin string, args ...string) Result {
	t.Helper()
	at := slices.Index(args, "--")
	if at < 0 {
		at = len(args)
	}
	return Run(t, stdin, slices.Insert(slices.Clone(args), at, "--url", c.URL)...)
}

// Queue declares a queue that is deleted when the test ends.
func (c Shell) Queue(t *testing.T) string {
	t.Helper()
	name := UniqueName(t)
	c.Run(t, "", "queue", "declare", name).Want(t, exit.OK, `queue "`+name+`": 0 messages, 0 consumers`)
	t.Cleanup(func() { c.Run(t, "", "queue", "delete", name, "--if-exists").Want(t, exit.OK) })
	return name
}

// Served is a running `mirrormq serve` process.
type Served struct {
	*Process
	AMQP, HTTP string
}

// AddressField matches a listener's address in a broker's log.
var AddressField = regexp.MustCompile(`\b(amqp|http)=(\S+)`)

// ServeAt runs "mirrormq serve" on free ports, with the given data directory.
func ServeAt(t *testing.T, data string, more ...string) *Served {
	t.Helper()
	args := append([]string{"serve", "--data", data, "--amqp", "127.0.0.1:0", "--http", "127.0.0.1:0"}, more...)
	s := &Served{Process: Start(t, launch.Override(args...)...)}
	text := s.Stderr.WaitFor(t, "broker is ready")
	for _, m := range AddressField.FindAllStringSubmatch(text, -1) {
		if m[1] == "amqp" {
			s.AMQP = "amqp://guest:guest@" + m[2] + "/"
		} else {
			s.HTTP = "http://guest:guest@" + m[2]
		}
	}
	if s.AMQP == "" || s.HTTP == "" {
		t.Fatalf("want the AMQP and HTTP addresses in the log: %s", text)
	}
	return s
}

// End stops the broker, and fails the test unless it stops cleanly.
func (s *Served) End(t *testing.T) {
	t.Helper()
	if code := s.Signal(t, syscall.SIGTERM); code != exit.OK {
		t.Fatalf("mirrormq serve exited with code %d, want 0: %s", code, s.Stderr.WaitFor(t, ""))
	}
}
