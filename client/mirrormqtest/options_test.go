package mirrormqtest_test

import (
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/client/mirrormqtest"
	"github.com/mirrormq/mirrormq/internal/host/freeport"
)

func TestTheBrokersEventsAreLogged(t *testing.T) {
	var log strings.Builder
	server := mirrormqtest.Start(t, mirrormqtest.Logger(slog.New(slog.NewTextHandler(&log, nil))))
	if err := server.Stop(); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(log.String(), "level=INFO") {
		t.Errorf("the log is %q, want an INFO line", log.String())
	}
}

func TestBrokerListensOnGivenAddress(t *testing.T) {
	free, err := freeport.Addresses(1)
	if err != nil {
		t.Fatal(err)
	}
	if url := mirrormqtest.Start(t, mirrormqtest.Address(free[0])).URL(); !strings.Contains(url, "@"+free[0]+"/") {
		t.Errorf("with Address(%s) the URL is %s, want that address in it", free[0], url)
	}
}

func TestTheBrokerSyncsOnlyIfAskedTo(t *testing.T) {
	if before, after := syncTimes(t); before != after {
		t.Errorf("the total sync time is %s after publishing and was %s before, want no sync by default", after, before)
	}
	if before, after := syncTimes(t, mirrormqtest.Fsync()); before == after {
		t.Errorf("the total sync time stayed at %s, want it to grow with the Fsync option", after)
	}
}

// syncTimes returns the time that a broker has spent in syncing its log, before and
// after messages are published one by one.
func syncTimes(t *testing.T, options ...mirrormqtest.Option) (before, after string) {
	t.Helper()
	server := mirrormqtest.Start(t, append(options, mirrormqtest.HTTP())...)
	c, err := client.Dial(t.Context(), server.URL(), client.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(t.Context())
	if err := c.Declare(t.Context(), client.Queue{Name: "q"}); err != nil {
		t.Fatal(err)
	}
	p, err := c.NewProducer(t.Context(), client.ProducerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	before = metric(t, server, "mirrormq_log_fsync_duration_seconds_sum")
	for range 10 {
		if err := p.Publish(t.Context(), client.Message{RoutingKey: "q"}); err != nil {
			t.Fatal(err)
		}
	}
	return before, metric(t, server, "mirrormq_log_fsync_duration_seconds_sum")
}

// metric returns the value of a metric without labels.
func metric(t *testing.T, server *mirrormqtest.Server, name string) string {
	t.Helper()
	answer, err := http.Get(server.HTTPURL() + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		t.Fatal(err)
	}
	_, rest, found := strings.Cut(string(text), "\n"+name+" ")
	if !found {
		t.Fatalf("the broker's /metrics page has no metric %s", name)
	}
	value, _, _ := strings.Cut(rest, "\n")
	return value
}
