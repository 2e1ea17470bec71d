package apicommands_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func importText(t *testing.T, text string, flags ...string) clitest.Result {
	t.Helper()
	return clitest.Run(t, text, append([]string{"definitions", "import", "-"}, flags...)...)
}

func TestAnImportWarnsOfLossesOldPasswordsAndWiderRights(t *testing.T) {
	run := startShell(t)
	run("publish --declare q m --count 60").Want(t, exit.OK)
	const narrow = `{"users":[{"name":"app","password":"new"}],
		"permissions":[{"user":"app","vhost":"/","configure":"","write":"^a","read":".*"}],
		"topic_permissions":[{"user":"app","vhost":"/","exchange":"amq.topic","write":"^a","read":"^a"}]}`
	for range 2 {
		if r := importText(t, narrow).Want(t, exit.OK); strings.Contains(r.Stderr, "warning") {
			t.Errorf("want no warning of a new or an unchanged user, got %s", r.Stderr)
		}
	}
	importText(t, `{"users":[{"name":"app","password":"old","tags":["administrator"]}],
		"permissions":[{"user":"app","vhost":"/","configure":"","write":".*","read":".*"}],
		"topic_permissions":[{"user":"app","vhost":"/","exchange":"amq.topic","write":".*","read":"^a"}],
		"parameters":[{"component":"operator_policy","vhost":"/","name":"p","value":{"pattern":"q","definition":{"max-length":10}}}]}`,
	).Want(t, exit.OK, `deletes 50 of the 60 messages in queue "q"`, `replaces the password of user "app"`, `from tags="" to tags="administrator"`,
		`the permission of user "app" in vhost "/" from configure="" read=".*" write="^a" to`, `the topic permission of user "app" for exchange "amq.topic"`)
	wait.For(t, "10 messages", func() bool { return strings.Contains(oneLine(run("queue show q").Stdout), "ready 10 ") })
}

func TestAnImportSaysWhereItDepartsFromItsFile(t *testing.T) {
	run := startShell(t)
	const two = `{"vhosts":[{"name":"/"},{"name":"shop"}],"queues":[{"vhost":"/","name":"own"},{"vhost":"shop","name":"foreign"}]}`
	importText(t, two, "--vhost", "/", "--skip-other-vhosts").Want(t, exit.OK, `passed over: the section "vhosts"`, `passed over: the vhost "shop"`)
	run("queue show own").Want(t, exit.OK)
	run("queue show foreign").Want(t, exit.NotFound)
	importText(t, two, "--vhost", "/").Want(t, exit.OK, `merges the vhosts ["/" "shop"] into one`)
	run("queue show foreign").Want(t, exit.OK)
	importText(t, `{"name":"app","scripts":{"test":"jest"}}`).Want(t, exit.OK, "found no definitions")
}

func TestALimitOnBytesCountsOnlyTheBodiesOfDelayedMessages(t *testing.T) {
	run := startShell(t)
	run("publish --declare q m --count 300 --delay 1h").Want(t, exit.OK)
	run("queue set q --max-length-bytes 3").Want(t, exit.OK, `deletes 297 of the 300 messages in queue "q", 297 of them later`)
	run("queue set q --unset max-length-bytes").Want(t, exit.OK)
	run("publish q m --count 20").Want(t, exit.OK)
	if r := run("queue set q --max-length-bytes 320").Want(t, exit.OK); strings.Contains(r.Stderr, "warning") {
		t.Errorf("want no warning of a limit that all bodies fit, got %s", r.Stderr)
	}
	run("queue set q --max-length-bytes 15").Want(t, exit.OK, `deletes 305 of the 320 messages in queue "q", 300 of them later`)
}

// askAPI sends a request without a body, and returns the answer. Each user's password is its name.
func askAPI(t *testing.T, user, method, path string) (status int, body string) {
	t.Helper()
	return sendAPI(t, user, method, path, "")
}

// sendAPI is like askAPI, for a request with a body.
func sendAPI(t *testing.T, user, method, path, sent string) (status int, body string) {
	t.Helper()
	request, err := http.NewRequest(method, os.Getenv("MIRRORMQ_API")+"/api/"+path, strings.NewReader(sent))
	testsupport.Must(t, err)
	request.SetBasicAuth(user, user)
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	testsupport.Must(t, err)
	defer func() { _ = response.Body.Close() }()
	got, err := io.ReadAll(response.Body)
	testsupport.Must(t, err)
	return response.StatusCode, string(got)
}

func TestTheDryRunOfAConditionalDeletionFailsAsTheDeletionWould(t *testing.T) {
	run := startShell(t)
	run("publish --declare q m").Want(t, exit.OK)
	for query, want := range map[string]string{"if-empty=true": "it is not empty", "if-unused=true": `"discarded":1`} {
		_, got := askAPI(t, "guest", http.MethodDelete, "dry-run/queues/%2F/q?"+query)
		testsupport.ExpectText(t, query, got, want)
	}
}

// holdDelayed declares the auto-delete exchange x, binds the stream q to it, and lets the exchange hold three messages.
func holdDelayed(t *testing.T, run func(string) clitest.Result) {
	t.Helper()
	for _, line := range []string{
		"queue declare q --type stream", "exchange declare x --auto-delete --type x-delayed-message --arg x-delayed-type=direct",
		"bind x q -k k", "publish --exchange x -k k m --count 3 --delay 1h",
	} {
		run(line).Want(t, exit.OK)
	}
}

func TestADryRunRefusesWhatItsDeletionRefuses(t *testing.T) {
	run := startShell(t)
	holdDelayed(t, run)
	importText(t, `{"vhosts":[{"name":"kept"}],
		"users":[{"name":"dev","password":"dev","tags":["management"]},{"name":"root","password":"root","tags":["administrator"]}],
		"permissions":[{"user":"dev","vhost":"/","configure":"","write":"","read":""}]}`).Want(t, exit.OK)
	askAPI(t, "guest", http.MethodPost, "vhosts/kept/deletion/protection")
	_, channel := clitest.Connect(t, os.Getenv("MIRRORMQ_URL"))
	_, err := channel.QueueDeclare("own", false, false, true, false, nil)
	testsupport.Must(t, err)
	needPermissions := []string{"queues/%2F/q", "queues/%2F/q/contents", "exchanges/%2F/x", "bindings/%2F/e/x/q/q/k"}
	for user, paths := range map[string][]string{
		"dev": needPermissions, "root": needPermissions,
		"guest": {
			"queues/%2F/own", "queues/%2F/own/contents", "queues/%2F/q/contents", "queues/%2F/missing/contents", "vhosts/kept",
			"exchanges/%2F/amq.topic", "exchanges/%2F/amq.default", "exchanges/%2F/x?if-unused=true", "exchanges/%2F/missing",
		},
	} {
		for _, path := range paths {
			tried, answer := askAPI(t, user, http.MethodDelete, "dry-run/"+path)
			if done, _ := askAPI(t, user, http.MethodDelete, path); tried != done || done < 400 {
				t.Errorf("%s deleting %s got %d, and its dry run %d %s: want the same refusal", user, path, done, tried, answer)
			}
		}
	}
}

// actAsApplication makes the next commands log in as a user who has all permissions, but no tag for the HTTP API.
func actAsApplication(t *testing.T) {
	t.Helper()
	importText(t, `{"users":[{"name":"app","password":"app"}],
		"permissions":[{"user":"app","vhost":"/","configure":".*","write":".*","read":".*"}]}`).Want(t, exit.OK)
	for _, variable := range []string{"MIRRORMQ_URL", "MIRRORMQ_API"} {
		t.Setenv(variable, strings.Replace(os.Getenv(variable), "guest:guest", "app:app", 1))
	}
}

func TestAScriptIsToldOfAnExchangeThatEndsWithItsBinding(t *testing.T) {
	run := startShell(t)
	wait.For(t, "a deletion's warning", func() bool { // A script doesn't wait long for the API.
		holdDelayed(t, run)
		return strings.Contains(run("queue delete q").Want(t, exit.OK).Stderr, `deletes exchange "x" with its 3 messages`)
	})
	holdDelayed(t, run)
	run("bind x q -k other").Want(t, exit.OK)
	actAsApplication(t)
	if r := run("unbind x q -k other").Want(t, exit.OK); strings.Contains(r.Stderr, "warning") {
		t.Errorf("want no warning while a binding remains, got %s", r.Stderr)
	}
	run("unbind x q -k k").Want(t, exit.OK, `exchange "x" has lost its last binding, and was deleted with 3 delayed messages`)
}

func TestTheHoldOfTheFormatLevelStaysInItsCluster(t *testing.T) {
	run := startShell(t)
	isHeld := func() bool { return strings.Contains(run("status").Stdout, "the level is held") }
	saved, hold := filepath.Join(t.TempDir(), "backup"), `{"global_parameters":[{"name":"`+parameters.HeldFormatLevel+`","value":%s}]}`
	run("upgrade hold").Want(t, exit.OK)
	run("backup "+saved).Want(t, exit.OK)
	if exported := run("definitions export").Want(t, exit.OK).Stdout; strings.Contains(exported, parameters.HeldFormatLevel) {
		t.Errorf("the export is %s, want it without the hold", exported)
	}
	importText(t, fmt.Sprintf(hold, "1")).Want(t, exit.OK, "passed over", "mirrormq upgrade hold")
	if !isHeld() {
		t.Error("an import has ended the hold, want it to stay")
	}
	run("upgrade finish").Want(t, exit.OK)
	run("restore "+saved).Want(t, exit.OK)
	importText(t, fmt.Sprintf(hold, "true")).Want(t, exit.OK, "passed over")
	if isHeld() {
		t.Error("a restore or an import has held the level, want no hold")
	}
}

func TestConsumeSaysThatItsQueueIsPaused(t *testing.T) {
	run := startShell(t)
	run("publish --declare q m --count 2").Want(t, exit.OK)
	run("queue pause q").Want(t, exit.OK)
	const note = `queue "q" is paused, with 2 ready messages; to let it deliver: mirrormq queue resume q`
	wait.For(t, "the note at a timeout", func() bool {
		return strings.Contains(run("consume q --timeout 10ms").Want(t, exit.Timeout).Stderr, note)
	})
	waiting := clitest.Start(t, "consume", "q", "--url", os.Getenv("MIRRORMQ_URL"))
	waiting.Stderr.WaitFor(t, note)
	run("queue resume q").Want(t, exit.OK)
	waiting.Stderr.WaitFor(t, "2 messages acknowledged")
}

func TestALimitSaysWhatBecomesOfItsDeadLetters(t *testing.T) {
	run := startShell(t)
	run("queue declare dead --max-length 25").Want(t, exit.OK)
	for _, line := range []string{"dead m --count 20", "--declare q m --count 60", "--declare loop m --count 60"} {
		run("publish "+line).Want(t, exit.OK)
	}
	run("queue set q --max-length 10 --dead-letter= --dead-letter-key dead").Want(t, exit.OK,
		`dead-letters 50 of the 60 messages in queue "q"`, `deletes 45 of the 70 messages in queue "dead"`)
	run("queue set loop --max-length 10 --dead-letter=").Want(t, exit.OK, `deletes 50 of the 60 messages in queue "loop"`)
}

func TestAMoveWarnsOfItsTargetsTTL(t *testing.T) {
	run := startShell(t)
	run("queue declare brief --ttl 1h").Want(t, exit.OK)
	run("publish --declare q m --count 3").Want(t, exit.OK)
	_, got := sendAPI(t, "guest", http.MethodPut, "dry-run/moves/%2F/m", `{"queue":"q","to":"brief"}`)
	testsupport.ExpectText(t, "the dry run", got, `"queue":"brief","cause":"message_ttl","messages":3,"discarded":0,"later":3`)
	run("queue set brief --off ttl").Want(t, exit.OK, "messages that already wait keep their former TTL")
}

func TestTheLastUnbindingCountsTheExchangesDelayedMessages(t *testing.T) {
	run := startShell(t)
	for _, line := range []string{
		"queue declare q --type stream", "exchange declare x --type x-delayed-message --arg x-delayed-type=direct",
		"bind x q -k k", "publish --exchange x -k k m --count 3 --delay 1h",
	} {
		run(line).Want(t, exit.OK)
	}
	_, got := askAPI(t, "guest", http.MethodDelete, "dry-run/bindings/%2F/e/x/q/q/k")
	testsupport.ExpectText(t, "the dry run", got, `"exchange":"x","cause":"no_route","messages":3,"discarded":0,"later":3`)
}

func TestPermitWarnsOnlyIfItReplacesANarrowerPermission(t *testing.T) {
	run := startShell(t)
	importText(t, `{"users":[{"name":"app","password":"app"}]}`).Want(t, exit.OK)
	if r := run("user permit app --write ^a").Want(t, exit.OK); strings.Contains(r.Stderr, "warning") {
		t.Errorf("want no warning of a first permission, got %s", r.Stderr)
	}
	run("user permit app --read ^b").Want(t, exit.OK, `write="^a" to configure=".*" read="^b" write=".*"`)
}
