package apicommands_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// startShell starts a broker, and returns a function that runs a command line against it.
func startShell(t *testing.T) func(line string) clitest.Result {
	url, api := clitest.StartBroker(t)
	t.Setenv("MIRRORMQ_URL", url)
	t.Setenv("MIRRORMQ_API", api)
	return func(line string) clitest.Result { return clitest.Run(t, "", strings.Fields(line)...) }
}

// wantField checks one field of the JSON object that a command has printed.
func wantField(t *testing.T, r clitest.Result, field, want string) {
	t.Helper()
	var object map[string]any
	if err := json.Unmarshal([]byte(r.Want(t, exit.OK).Stdout), &object); err != nil {
		t.Fatal(err)
	}
	if got, _ := json.Marshal(object[field]); string(got) != want {
		t.Errorf("%s is %s, want %s", field, got, want)
	}
}

func TestUsualArgumentsAreFlags(t *testing.T) {
	run := startShell(t)
	run("queue declare q --ttl 1m --dead-letter dlx --dead-letter-key k --max-length 10000 --max-length-bytes 1MiB --overflow reject-publish --expires 7d --max-priority 5").Want(t, exit.OK)
	wantField(t, run("queues q --json"), "arguments", `{"x-dead-letter-exchange":"dlx","x-dead-letter-routing-key":"k","x-expires":604800000,`+
		`"x-max-length":10000,"x-max-length-bytes":1048576,"x-max-priority":5,"x-message-ttl":60000,"x-overflow":"reject-publish"}`)
	run("exchange declare e --alternate amq.fanout").Want(t, exit.OK)
	run("bind amq.fanout q").Want(t, exit.OK)
	run("publish -e e hello").Want(t, exit.OK)
	run("get q").WantOut(t, "hello\n")
	run("queue declare both --dead-letter-key k --arg x-dead-letter-exchange=dlx --ttl 0s").Want(t, exit.OK)
	for flags, want := range map[string]string{
		"--ttl 500us": "at least 1ms", "--ttl 4000d": "at most 3650d", "--expires 0s": "at least 1ms", "--max-length=-1": "at least 0",
		"--max-length-bytes much": "not a size", "--overflow drop": "use drop-head", "--max-priority 256": "at most 255",
		"--dead-letter-key k": "needs --dead-letter",
	} {
		run("queue declare bad "+flags).Want(t, exit.Usage, want)
	}
}

func TestUnknownArgumentsCauseOnlyAWarning(t *testing.T) {
	run := startShell(t)
	for i, c := range []struct{ of, name, want string }{
		{"queue", "x-mesage-ttl", "did you mean x-message-ttl, or the flag --ttl?"},
		{"queue", "message-ttl", "did you mean x-message-ttl,"},
		{"queue", "X_Max_Length", "did you mean x-max-length,"},
		{"queue", "ha-mode", "only a policy can set it"},
		{"queue", "owner", `knows no queue argument "owner", and ignores it` + "\n"},
		{"exchange", "x-alternate-exchange", "did you mean alternate-exchange,"},
		{"exchange", "x-message-ttl", "is an argument of mirrormq queue declare"},
	} {
		name := strings.Repeat("n", i+1)
		run(c.of+" declare "+name+" --arg "+c.name+":=1").Want(t, exit.OK, "warning: ", c.want)
		if c.of == "queue" {
			wantField(t, run("queues --json "+name), "arguments", `{"`+c.name+`":1}`)
		}
	}
	if r := run("queue declare known --arg x-max-length:=1 --arg x-queue-mode=lazy").Want(t, exit.OK); strings.Contains(r.Stderr, "warning") {
		t.Errorf("want no warning about known arguments, got %s", r.Stderr)
	}
}

func TestOperatorPoliciesCanBeSetOnRabbitMQ(t *testing.T) {
	rabbit := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodPut && r.Header.Get("Content-Type") != "application/json":
			w.WriteHeader(http.StatusUnsupportedMediaType)
		case r.Method == http.MethodPut:
			w.WriteHeader(http.StatusCreated)
		case strings.HasPrefix(r.URL.Path, "/api/queues/"):
			_, _ = w.Write([]byte(`[{"name":"q","type":"classic"}]`))
		default:
			w.WriteHeader(http.StatusNotFound)
		}
	}))
	defer rabbit.Close()
	clitest.Run(t, "", "policy", "set", "cap", ".", "--operator", "--max-length", "1", "--api", rabbit.URL).
		Want(t, exit.OK, "doesn't report them", "was created\n")
}

func TestPoliciesAreSetListedAndDeleted(t *testing.T) {
	run := startShell(t)
	for _, line := range []string{"queue declare o1", "queue declare o2 --type quorum", "queue declare z", "exchange declare o3"} {
		run(line).Want(t, exit.OK)
	}
	run("policy set x ^o --alternate u").Want(t, exit.OK, "applies to 1 exchange (o3)")
	run("policy set p ^o --ttl 1m --max-length 5").Want(t, exit.OK, `policy "p" was created; it applies to 2 queues (o1, o2)`+"\n")
	run("policy set p ^o --ttl 90s").Want(t, exit.OK, "was replaced, and no longer has --max-length 5;")
	run("policy set weak ^o1 --ttl 1s --priority=-1").Want(t, exit.OK, "applies to nothing\n", `not apply to o1: the policy "p" wins`)
	run("policy set limit ^o --delivery-limit 3 --priority 1").Want(t, exit.OK, "1 queue (o2)", "o1: delivery-limit is only for quorum queues")
	wantField(t, run("policy set p . --operator --max-length-bytes 1GiB --json"), "queues", `["o1","o2","z"]`)
	wantField(t, run("queues o1 --json"), "effective_policy_definition", `{"max-length-bytes":1073741824,"message-ttl":90000}`)
	run("policy delete weak").Want(t, exit.OK, "was deleted")
	run("policy list").WantOut(t, `VHOST  NAME   KIND      PATTERN  APPLY TO   PRIORITY  SETTINGS
/      limit  policy    '^o'     queues     1         --delivery-limit 3
/      p      policy    '^o'     queues     0         --ttl 90s
/      p      operator  .        queues     0         --max-length-bytes 1GiB
/      x      policy    '^o'     exchanges  0         --alternate u
`)
	run("policy delete p --operator").Want(t, exit.OK)
	run("policy list --operator --json").WantOut(t, "[]\n")
	run("policy delete p --operator").Want(t, exit.NotFound, `no operator policy "p"`)
	run("policy set p . --ttl 1s --vhost none").Want(t, exit.NotFound, `no vhost "none"`)
	run("policy set old ^none --arg queue-mode=lazy").Want(t, exit.OK, "queue-mode has no effect", "nothing yet")
	for line, want := range map[string]string{
		"p .": "at least one setting", "p ( --ttl 1s": "missing closing )", "p . --operator --dead-letter x": "can't have --dead-letter",
		"p . --arg x-message-ttl:=1": "did you mean message-ttl,", "p . --ttl 1s --apply-to some": "use queues,", "p . --max-priority 1": "no such flag",
	} {
		run("policy set "+line).Want(t, exit.Usage, want)
	}
	clitest.Run(t, "", "policy", "set", "p", "", "--ttl", "1s").Want(t, exit.Usage, "the pattern is empty")
}

func TestPolicyListNamesThePoliciesWithFormerRules(t *testing.T) {
	api := clitest.FakeAPI(t, map[string]string{
		"/api/policies":          `[{"vhost":"/","name":"old","definition":{},"former_rules":true},{"vhost":"/","name":"new","definition":{}}]`,
		"/api/operator-policies": `[]`,
	})
	r := clitest.Run(t, "", "policy", "list", "--json", "--api", api).Want(t, exit.OK, `policy "old" in vhost "/" keeps the rules`)
	if strings.Contains(r.Stderr, `"new"`) || strings.Contains(r.Stdout, "rules") || !strings.Contains(r.Stdout, `"old"`) {
		t.Errorf("want a note about the old policy only, and only on standard error; got %s and %s", r.Stdout, r.Stderr)
	}
}

func TestAPolicySaysHowManyMessagesItDrops(t *testing.T) {
	run := startShell(t)
	run("queue declare dead").Want(t, exit.OK)
	for name, flags := range map[string]string{
		"a": "", "b": "--dead-letter= --dead-letter-key dead", "broken": "--dead-letter x", "c": "--overflow reject-publish", "d": "--max-length 10", "full": "--max-length-bytes 100000",
		"quorum": "--overflow reject-publish --arg x-queue-type=quorum", "placed": "--arg x-queue-leader-locator=balanced",
	} {
		run("queue declare "+name+" "+flags).Want(t, exit.OK)
		run("publish "+name+" --count 10 --size 10000").Want(t, exit.OK)
	}
	run("publish --declare later --count 10 --size 10000 --delay 1h").Want(t, exit.OK)
	for _, c := range []struct{ line, want string }{
		{"set soon ^later$ --max-length 3", `deletes 7 of the 10 messages in queue "later"`},
		{"set soon ^later$ --max-length-bytes 45000", `deletes 6 of the 10 messages in queue "later"`},
		{"set wide ^[ab]$ --max-length 10 --priority 5", ""},
		{"set narrow ^[abc]$ --max-length 3", ""}, // The policy "wide" wins, and c refuses publishes instead.
		{"set cap ^b$ --operator --max-length 2", `dead-letters 8 of the 10 messages in queue "b"`},
		{"set idle ^broken$ --operator --expires 1h", `queue "broken" has no consumer, and expires with its 10 messages after 1h0m0s`},
		{"set lost ^broken$ --max-length 2", `deletes 8 of the 10 messages in queue "broken"`},
		{"delete wide", `deletes 7 of the 10 messages in queue "a"`},
		{"set bytes ^d$ --max-length-bytes 45000", `deletes 6 of the 10 messages in queue "d"`},
		{"set roomy ^full$ --max-length 10", ""},
		{"set over ^(c|quorum)$ --max-length 9 --overflow drop-head --priority 9", `deletes 1 of the 10 messages in queue "quorum"`},
		{`set place ^placed$ --max-length 8 --arg max-in-memory-length:=1`, ""},
		{`set place ^placed$ --max-length 8 --arg queue-leader-locator=balanced`, `deletes 2 of the 10 messages in queue "placed"`},
	} {
		r := run("policy "+c.line).Want(t, exit.OK, c.want)
		if c.want == "" && (strings.Contains(r.Stderr, "length limit") || strings.Contains(r.Stderr, "cannot tell")) {
			t.Errorf("%s: want no warning of losses, got %s", c.line, r.Stderr)
		}
	}
	if shown := run("queue show quorum").Stdout; !strings.Contains(shown, `"reject-publish" (overruled by a policy)`) {
		t.Errorf("queue show printed %s, want the argument marked as overruled", shown)
	}
}

func TestADeclarationThatWouldChangeNothingFails(t *testing.T) {
	run := startShell(t)
	run("queue declare a.b").Want(t, exit.OK)
	for _, flags := range []string{"--deduplicate", "--retry all --retry-min 1s", "--consumer-timeout 1m", "--ttl 1m"} {
		run("queue declare a.b "+flags).Want(t, exit.Refused, "inequivalent arg", `mirrormq policy set NAME '^a\.b$'`)
	}
	run("queue declare a.b --group-header g").Want(t, exit.Refused, "inequivalent arg 'x-group-header'", "delete it first")
	run("exchange declare e").Want(t, exit.OK)
	run("exchange declare e --deduplicate").Want(t, exit.Refused, "inequivalent arg 'x-message-deduplication'")
	for _, flags := range []string{"--deduplicate", "--deduplicate", ""} {
		run("queue declare once "+flags).Want(t, exit.OK)
	}
}

func TestAnUnknownExchangeTypeIsRefusedFirst(t *testing.T) {
	startShell(t)("exchange declare amq.direct --type zz").Want(t, exit.Refused, "PRECONDITION_FAILED - unknown exchange type 'zz'")
}

func TestCommandsForMessagesTakeAVhost(t *testing.T) {
	run := startShell(t)
	run("vhost add a/b,c").Want(t, exit.OK)
	for _, line := range []string{"queue declare q", "bind amq.fanout q", "publish -e amq.fanout x --count 3", "get q", "consume q --count 1"} {
		run(line+" --vhost a/b,c").Want(t, exit.OK)
	}
	wantField(t, run("purge q --json --vhost a/b,c"), "message_count", "1")
	run("purge q").Want(t, exit.NotFound)
	run("purge q --vhost=").Want(t, exit.Usage, "--vhost is empty")
}

func TestPolicySetWaitsUntilItsQueuesAreMirrored(t *testing.T) {
	run := startShell(t)
	_, channel := clitest.Connect(t, os.Getenv("MIRRORMQ_URL"))
	for _, name := range []string{"jobs.old", "other"} {
		_, err := channel.QueueDeclare(name, false, false, false, false, nil)
		testsupport.Must(t, err)
	}
	run("policy set ha ^jobs --arg ha-mode=all").Want(t, exit.OK, "it applies to 1 queue (jobs.old)")
	if shown := run("queue show jobs.old").Want(t, exit.OK).Stdout; !strings.Contains(shown, "ha-mode") {
		t.Errorf("queue show prints %q, want the policy's ha-mode", shown)
	}
}
