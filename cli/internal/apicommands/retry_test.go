package apicommands

import (
	"net/http"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

func TestDeadLettersAreRetried(t *testing.T) {
	t.Parallel()
	amqpURL, api := clitest.StartBroker(t)
	s := clitest.Shell{URL: amqpURL}
	s.Run(t, "", "queue", "declare", "dead").Want(t, exit.OK)
	s.Run(t, "", "queue", "declare", "orders", "--arg", "x-dead-letter-exchange=", "--arg", "x-dead-letter-routing-key=dead", "--arg", "x-max-length:=1").Want(t, exit.OK)
	s.Run(t, "one\ntwo\nthree\n", "publish", "orders").Want(t, exit.OK)
	s.Run(t, "", "publish", "dead", "never in orders").Want(t, exit.OK)
	s.Run(t, "", "queue", "declare", "elsewhere").Want(t, exit.OK)
	clitest.Run(t, "", "retry", "dead", "--match", "TWO", "--to", "elsewhere", "--api", api).Want(t, exit.OK, "1 message was moved")
	printed := func(text string, r clitest.Result) {
		t.Helper()
		r.Want(t, exit.OK)
		if !strings.Contains(r.Stdout, text) {
			t.Errorf("want %q in the output, got %s", text, r.Stdout)
		}
	}
	printed("two", s.Run(t, "", "consume", "elsewhere"))
	s.Run(t, "", "purge", "orders").Want(t, exit.OK)
	printed(`"without_queue": 1,`, clitest.Run(t, "", "retry", "dead", "--api", api, "--json"))
	printed("one", s.Run(t, "", "consume", "orders"))
	printed("never in orders", s.Run(t, "", "consume", "dead"))
	clitest.Run(t, "", "retry", "none", "--api", api).Want(t, exit.NotFound, "there is no queue 'none'")
	s.Run(t, "", "queue", "declare", "events", "--type", "stream").Want(t, exit.OK)
	for _, r := range []clitest.Result{
		clitest.Run(t, "", "retry", "events", "--api", api).Want(t, exit.Refused, "is a stream"),
		clitest.Run(t, "", "retry", "dead", "--to", "none", "--api", api).Want(t, exit.NotFound, "there is no queue 'none'"),
		clitest.Run(t, "", "retry", "dead", "--to", "dead", "--api", api).Want(t, exit.Usage),
	} {
		if strings.Contains(r.Stderr, "run it again") {
			t.Errorf("want no advice to repeat a line that must fail, got %s", r.Stderr)
		}
	}
	clitest.Run(t, "", "retry", "--api", api).Want(t, exit.Usage)
}

func TestAMissingPermissionGetsTheHintToGrantIt(t *testing.T) {
	t.Parallel()
	amqpURL, apiURL := clitest.StartBroker(t)
	clitest.Shell{URL: amqpURL}.Run(t, "", "queue", "declare", "dead").Want(t, exit.OK)
	a, err := api.New(apiURL)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	if err := a.DoRaw(t.Context(), http.MethodPut, "permissions/%2F/guest", strings.NewReader(`{"configure":"","write":"","read":""}`), nil); err != nil {
		t.Fatal(err)
	}
	clitest.Run(t, "", "retry", "dead", "--api", apiURL).Want(t, exit.Refused, "mirrormq user permit guest")
}

func TestRetryStopsAtAFullQueueAndSaysWhy(t *testing.T) {
	t.Parallel()
	_, api := clitest.StartBroker(t)
	run := func(line string) clitest.Result { return clitest.Shell{URL: api}.Run(t, "", strings.Fields(line)...) }
	run("queue declare short --max-length 10").Want(t, exit.OK)
	run("publish --declare dead m --count 300").Want(t, exit.OK)
	run("retry dead --to short").Want(t, exit.Undelivered,
		`10 messages were moved; 290 were refused and stay; queue "short" has no room (max-length 10)`, "raise its limit")
	run("queue declare roomy").Want(t, exit.OK)
	run("retry dead --to roomy").Want(t, exit.OK, "290 messages were moved")
}
