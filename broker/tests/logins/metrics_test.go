package logins

import (
	"io"
	"net/http"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

const someLinkIsDown = `mirrormq_link_up{kind="",name="",upstream="",vhost=""} 0`

// startWithSecretNames starts a broker whose vhosts, queues, links and readers have "secret" in their names. Its link
// is down, and a queue has discarded a message.
func startWithSecretNames(t *testing.T, change ...func(*broker.Config)) *broker.Broker {
	t.Helper()
	b, _ := bt.StartBroker(t, append(change, with(nil))...)
	bt.Request(t, b, bt.Guest, "PUT", "vhosts/secret-vhost", "", 201)
	bt.Request(t, b, bt.Guest, "PUT", "queues/secret-vhost/secret-orders", `{"durable":true}`, 201)
	shovel := `{"value":{"src-uri":"amqp://","src-queue":"secret-queue","dest-uri":"amqp://` + bt.FreeAddress(t) + `","dest-queue":"q"}}`
	guest := bt.NewClient(t, b)
	guest.Declare("secret-queue", amqp091.Table{"x-message-ttl": 0})
	guest.PublishConfirmed("secret-queue", bt.Texts("expires")...)
	bt.Request(t, b, bt.Guest, "PUT", "parameters/shovel/%2f/secret-link", shovel, 201)
	guest.Declare("secret-stream", amqp091.Table{"x-queue-type": "stream"})
	ch := bt.OpenChannel(t, connect(t, b, "guest", "guest"))
	bt.Must(t, ch.Qos(1, 0, false))
	subscribe(t, ch, "secret-stream")
	wait.For(t, "the series of the link and of the discarded message", func() bool {
		_, text := bt.Fetch(t, bt.Guest, "GET", "http://"+b.HTTPAddr().String()+"/metrics", "")
		hasFailed := strings.Contains(bt.Request(t, b, bt.Guest, "GET", "links", "", 200), "unreachable")
		return hasFailed && strings.Contains(text, "secret-link") && strings.Contains(text, "\nmirrormq_queue_messages_discarded_total{")
	})
	return b
}

// expectScrape requires the texts in an answer. A text that begins with ! must be absent.
func expectScrape(t *testing.T, as, url string, code int, texts ...string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), "GET", url, nil)
	bt.Must(t, err)
	if user, password, is := strings.Cut(as, ":"); is {
		r.SetBasicAuth(user, password)
	}
	answer, err := http.DefaultTransport.RoundTrip(r)
	bt.Must(t, err)
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	bt.Must(t, err)
	if answer.StatusCode != code {
		t.Errorf("%s as %q: got status %d, want %d", url, as, answer.StatusCode, code)
	}
	for _, text := range texts {
		text, isAbsent := strings.CutPrefix(text, "!")
		if strings.Contains(string(body), text) == isAbsent {
			t.Errorf("%s as %q: whether it has %q is %v, want the opposite", url, as, text, isAbsent)
		}
	}
}

func TestNoPathNamesAnythingWithoutALogin(t *testing.T) {
	t.Parallel()
	base := "http://" + startWithSecretNames(t).HTTPAddr().String()
	for _, path := range []string{
		"/metrics", "/", "/healthz", "/readyz", "/startedz", "/ports", "/api/", "/api/version", "/api/health/checks/is-in-service",
		"/api/health/checks/below-node-connection-limit", "/api/health/checks/reached-target-cluster-size",
	} {
		expectScrape(t, "", base+path, 200, "!secret", "!guest", "!127.0.0.1", `!vhost="/"`)
	}
	// The shipped alerts still fire.
	expectScrape(t, "", base+"/metrics", 200, "\nmirrormq_queues 3\n", someLinkIsDown,
		`mirrormq_queue_messages_discarded_total{cause="no_dead_letter_exchange",queue="",vhost=""} 1`)
}

func TestTheMetricsNameWhatAUserMaySee(t *testing.T) {
	t.Parallel()
	b := startWithSecretNames(t)
	url := "http://" + b.HTTPAddr().String() + "/metrics"
	expectScrape(t, bt.Guest, url, 200, "secret-orders", "secret-queue", "secret-link", "secret-stream", "!"+someLinkIsDown)
	expectScrape(t, "guest:wrong", url, 401, "!secret")
	bt.AddUser(t, b, "", "", "")
	expectScrape(t, "u:u", url, 200, "!secret", someLinkIsDown)
	bt.AddUser(t, b, "", "", "", "monitoring")
	expectScrape(t, "u:u", url, 200, "secret-queue", "secret-link", "!secret-orders", "!secret-vhost")
}

func TestTheMetricsPortServesNamesOnlyIfItIsOpenForThem(t *testing.T) {
	t.Parallel()
	const detailed = "/metrics/detailed?family=queue_coarse_metrics&family=vhost_status&family=exchange_names"
	for _, needsLogin := range []bool{false, true} {
		b := startWithSecretNames(t, func(c *broker.Config) { c.Prometheus, c.PrometheusLogin = "127.0.0.1:0", needsLogin })
		base := "http://" + b.Addr("prometheus").String()
		expectScrape(t, "", base+"/metrics", 200, "\nrabbitmq_queues 3", "!secret", "!127.0.0.1", "!\nmirrormq_")
		if !needsLogin {
			for _, path := range []string{"/metrics/mirrormq", "/metrics/per-object", detailed} {
				expectScrape(t, "", base+path, 200, "secret-orders")
			}
			continue
		}
		expectScrape(t, "", base+"/metrics/mirrormq", 200, someLinkIsDown, "!secret")
		for _, path := range []string{"/metrics/per-object", detailed} {
			expectScrape(t, "", base+path, 401, "!secret")
			bt.AddUser(t, b, "", "", "", "management")
			expectScrape(t, "u:u", base+path, 401, "!secret")
			bt.AddUser(t, b, "", "", "", "monitoring")
			expectScrape(t, "u:u", base+path, 200, "secret-queue", "!secret-orders", "!secret-vhost")
		}
	}
}
