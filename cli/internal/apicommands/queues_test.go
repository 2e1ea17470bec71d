package apicommands_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

func TestDelaysAndDuplicatesGoFromFlagsToListsAndMetrics(t *testing.T) {
	t.Parallel()
	url, api := clitest.StartBroker(t)
	run := func(line string) clitest.Result { return clitest.Shell{URL: url}.Run(t, "", strings.Fields(line)...) }
	list := func(line string) string {
		return clitest.Run(t, "", strings.Fields(line+" --api "+api)...).Want(t, exit.OK).Stdout
	}
	for line, refusal := range map[string]string{
		"queue declare q --retry all":                           "--retry needs --retry-min",
		"queue declare q --consumer-timeout 0s":                 "at least 1ms",
		"exchange declare e --cache-size 5":                     "--cache-size needs --deduplicate",
		"publish q m --deliver-at tomorrow":                     "write a date",
		"publish q m --delay 1s --deliver-at 2030-01-01T00:00Z": "choose one",
	} {
		run(line).Want(t, exit.Usage, refusal)
	}
	run("exchange declare e --type x-delayed-message --delayed-type fanout").Want(t, exit.OK)
	run("queue declare q --retry all --retry-min 3h --retry-max 4h --retry-multiplier 2 --consumer-timeout 1m --deduplicate --cache-ttl 10m --group-header g").Want(t, exit.OK)
	var q struct{ Arguments map[string]json.RawMessage }
	const arguments = `map[x-cache-ttl:600000 x-consumer-timeout:60000 x-delayed-retry-max:14400000 x-delayed-retry-min:10800000 ` +
		`x-delayed-retry-multiplier:2 x-delayed-retry-type:"all" x-group-header:"g" x-message-deduplication:true]`
	if err := json.Unmarshal([]byte(list("queues q --json")), &q); err != nil || fmt.Sprintf("%s", q.Arguments) != arguments {
		t.Errorf("the arguments are %s (error: %v), want %s", q.Arguments, err, arguments)
	}
	if table := list("queue list"); !strings.HasSuffix(strings.Split(table, "\n")[0], "LEADER") {
		t.Errorf("the list has columns for features that no queue uses:\n%s", table)
	}

	run("publish q m --count 3 --deduplication-key k").Want(t, exit.OK)
	run("consume q --exec false").Want(t, exit.Failure)
	run("publish q m --delay 2h").Want(t, exit.OK)
	run("publish q m --deliver-at 2200-01-01T00:00:00Z").Want(t, exit.OK)
	const row = `LEADER +DELAYED +DUE-IN +RETRIED +DUPLICATES\n/ +q +classic +running +0 +0 .* b1 +3 +(1h5\dm|2h0m) +1 +2\n`
	if table := list("queue list"); !regexp.MustCompile(row).MatchString(table) {
		t.Errorf("the list is\n%s\nwant %s", table, row)
	}
	if status := list("status"); !strings.Contains(status, "0 ready, 0 unacknowledged, 3 delayed") {
		t.Errorf("the status is\n%s\nwant 3 delayed messages", status)
	}
	answer, err := http.Get(api + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	metrics, err := io.ReadAll(answer.Body)
	for _, want := range []string{
		`queue_keys_held{queue="q",vhost="/"} 0`, `queue_deduplication_keys{queue="q",vhost="/"} 1\n`,
		`memory_budget_used_bytes{budget="retries_and_keys"} [1-9]`, `memory_budget_used_bytes{budget="topology"} [1-9]`,
		`memory_budget_limit_bytes{budget="routes"} [1-9]`,
	} {
		if !regexp.MustCompile("mirrormq_" + want).Match(metrics) {
			t.Errorf("the metrics lack %s", want)
		}
	}
	for _, want := range []string{"messages_delayed%s 3", "messages_retried_total%s 1", "messages_deduplicated_total%s 2", "consumer_timeouts_total%s 0"} {
		for _, line := range []string{"mirrormq_" + fmt.Sprintf(want, ""), "mirrormq_queue_" + fmt.Sprintf(want, `{queue="q",vhost="/"}`)} {
			if !strings.Contains(string(metrics), line+"\n") {
				t.Errorf("the metrics lack %s (error: %v)", line, err)
			}
		}
	}
}

func TestHeldKeysAndTimeoutsAreListed(t *testing.T) {
	t.Parallel()
	url, api := clitest.StartBroker(t)
	run := func(line string) { clitest.Shell{URL: url}.Run(t, "", strings.Fields(line)...).Want(t, exit.OK) }
	run("queue declare q --group-header g")
	run("publish q m --header g=a --count 2")
	run("publish q m --header g=b")
	conn, err := amqp091.Dial(url)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil {
		t.Fatal(err)
	}
	wantEnd := func(end string) {
		t.Helper()
		for until, poll := time.Now().Add(time.Minute), time.Tick(20*time.Millisecond); ; <-poll {
			table := clitest.Run(t, "", "queue", "list", "--api", api).Want(t, exit.OK).Stdout
			if regexp.MustCompile(end).MatchString(table) {
				return
			} else if time.Now().After(until) {
				t.Fatalf("the list is\n%s\nwant %s", table, end)
			}
		}
	}
	for range 3 {
		if _, got, err := ch.Get("q", false); !got {
			t.Fatalf("got no message (error: %v)", err)
		}
	}
	wantEnd(`LEADER +KEYS-HELD\n.* b1 +2\n`)
	if err := ch.Ack(0, true); err != nil {
		t.Fatal(err)
	}
	run("publish q m --header g=c")
	if _, err := ch.Consume("q", "", false, false, false, false, amqp091.Table{"x-consumer-timeout": 1}); err != nil {
		t.Fatal(err)
	}
	wantEnd(`LEADER +TIMEOUTS\n.* b1 +1\n`)
}

func TestAQueueWithoutAMajorityHasNeitherCountsNorALeader(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `[{"vhost":"/","name":"q","state":"minority","node":"b1","counts_unknown":true},{"vhost":"/","name":"r","state":"running","node":"b2"}]`)
	}))
	defer server.Close()
	table := clitest.Run(t, "", "queues", "--columns", "name,ready,unacked,consumers,leader", "--api", server.URL).Want(t, exit.OK).Stdout
	if got, want := strings.Join(strings.Fields(table), " "), "NAME READY UNACKED CONSUMERS LEADER q ? ? ? - r 0 0 0 b2"; got != want {
		t.Errorf("got the table %q, want %q", got, want)
	}
}
