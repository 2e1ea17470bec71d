package apicommands_test

import (
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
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

func TestTheDryRunOfAConditionalDeletionFailsAsTheDeletionWould(t *testing.T) {
	run := startShell(t)
	run("publish --declare q m").Want(t, exit.OK)
	for query, want := range map[string]string{"if-empty=true": "it is not empty", "if-unused=true": `"discarded":1`} {
		request, err := http.NewRequest(http.MethodDelete, os.Getenv("MIRRORMQ_API")+"/api/dry-run/queues/%2F/q?"+query, nil)
		if err != nil {
			t.Fatal(err)
		}
		request.SetBasicAuth("guest", "guest")
		request.Close = true
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(response.Body)
		_ = response.Body.Close()
		if err != nil || !strings.Contains(string(got), want) {
			t.Errorf("%s: got %s and the error %v, want %s", query, got, err, want)
		}
	}
}
