package page

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/bench/procstat"
	"github.com/mirrormq/mirrormq/internal/launch"
)

var binary = flag.String("binary", "", "path of the mirrormq program")

const (
	queues, connections = 50_000, 5_000
	// watched is the length of one measurement of the broker's CPU time, with or without the page open.
	watched = time.Minute
)

// TestMeasureThePage measures the speed of the operators' page with many queues and connections. It
// also measures how much of the broker's CPU time the open page costs.
func TestMeasureThePage(t *testing.T) {
	if *binary == "" {
		t.Skip("skipped: run it with make page-scale")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	broker, err := launch.Start(ctx, launch.MirrorMQ{Binary: *binary}, launch.Config{Dir: t.TempDir()})
	must(t, err)
	t.Cleanup(broker.Kill)
	fill(t, broker)
	without := cost(t, broker)

	page := exec.CommandContext(ctx, "node", "internal/page/web/.tests/scale.mjs")
	page.Dir, page.Env, page.Stderr = "../../..", append(os.Environ(), "HTTP_URL="+broker.HTTPURL()), os.Stderr
	out, err := page.StdoutPipe()
	must(t, err)
	must(t, page.Start())
	lines := bufio.NewScanner(out)
	for range 2 {
		if !lines.Scan() {
			t.Fatal("the page did not open")
		}
		var seen struct {
			View      string
			MS, Bytes int
		}
		must(t, json.Unmarshal(lines.Bytes(), &seen))
		t.Logf("first view of %s: %d ms, %d bytes", seen.View, seen.MS, seen.Bytes)
	}
	with := cost(t, broker)
	t.Logf("the broker takes %.2f %% of a core with the page closed, and %.2f %% with the page open", without, with)
	must(t, page.Process.Signal(syscall.SIGTERM))
	_ = page.Wait() // Returns an error, because a signal ended the process.
}

// cost returns the broker's CPU use in percent of a core.
func cost(t *testing.T, broker *launch.Broker) float64 {
	t.Helper()
	before, err := procstat.One(broker.PID())
	must(t, err)
	begun := time.Now()
	select {
	case <-time.After(watched):
	case <-broker.Done():
		t.Fatal("the broker exited during the measurement")
	}
	after, err := procstat.One(broker.PID())
	must(t, err)
	return 100 * (after.CPU - before.CPU).Seconds() / time.Since(begun).Seconds()
}

func fill(t *testing.T, broker *launch.Broker) {
	t.Helper()
	var definitions strings.Builder
	for i := range queues {
		fmt.Fprintf(&definitions, `,{"name":"q.%05d","vhost":"/","durable":true,"arguments":{}}`, i)
	}
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, broker.HTTPURL()+"/api/definitions", strings.NewReader(`{"queues":[`+definitions.String()[1:]+"]}"))
	must(t, err)
	r.SetBasicAuth("guest", "guest")
	answer, err := http.DefaultClient.Do(r)
	must(t, err)
	must(t, answer.Body.Close())
	if answer.StatusCode != http.StatusNoContent {
		t.Fatalf("the API answered %s, want 204", answer.Status)
	}
	for i := range connections {
		c, err := amqp.DialConfig(broker.URL(), amqp.Config{Heartbeat: time.Minute, Properties: amqp.Table{"connection_name": fmt.Sprint("client ", i)}})
		must(t, err)
		t.Cleanup(func() { _ = c.Close() })
		_, err = c.Channel()
		must(t, err)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
