package apicommands

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func TestShovelCommandsSayWhetherAShovelRuns(t *testing.T) {
	t.Parallel()
	amqpURL, api := clitest.StartBroker(t)
	_, host, _ := strings.Cut(amqpURL, "@")
	run := func(stdin, line string, code int, texts ...string) string {
		t.Helper()
		r := clitest.Run(t, stdin, append(strings.Fields(line), "--api", api)...).Want(t, code)
		said := r.Stdout + r.Stderr
		for _, text := range texts {
			if !strings.Contains(said, text) || strings.Contains(said, "hunter2") {
				t.Errorf("%s printed %q, want %q and no password", line, said, text)
			}
		}
		return r.Stdout
	}
	remote := " --to amqp://guest@" + host + " --to-password-file -"
	run("", "shovel list", exit.OK, "no shovels")
	run("guest\n", "shovel add good --from-queue a --to-queue b --prefetch 5"+remote, exit.OK, "runs on b1: from a to b at 127.0.0.1",
		"the queue a was missing", "the queue b at 127.0.0.1")
	run("", "shovel add lost --from-queue a --to-exchange nosuch", exit.Failure, "no exchange 'nosuch'")
	run("", "shovel delete lost", exit.OK, "was deleted")
	run("hunter2", "shovel add bad --from-queue c --to-queue d --reconnect-delay 0"+remote, exit.Failure, "was created, but does not run: ", "login")
	run("", "shovel add good --from-queue a --to-queue b", exit.Refused, "already")
	run("", "shovel add wrong --from-queue a --to-queue b --ack-mode never", exit.Usage, "ack-mode")
	run("", "shovel add wrong --from-queue a --to-queue a", exit.Usage, "back to their source")
	run("hunter2", "shovel add wrong --from-queue a --to-queue b --to-password-file -", exit.Usage, "with a user's name")
	run("", "shovel add wrong --from-queue a --to-queue b --vhost none", exit.NotFound, `no vhost "none"`)
	run("", "shovel list", exit.OK, "running", "shovel 'bad' in vhost '/' is down: ")
	run("", "status", exit.OK, "shovel 'bad' in vhost '/' is down: ")
	run("", "bug-report", exit.OK, "links_down", `"shovel":`)
	run("", "shovel restart good", exit.OK, "was restarted, and runs")
	run("", "shovel restart bad", exit.Failure, "does not run")
	run("", "shovel delete bad", exit.OK, "was deleted")
	run("", "shovel restart bad", exit.NotFound, `no shovel "bad"`)
	run("", "shovel add once --from-queue e --to-queue f --delete-after queue-length --vhost /", exit.OK, "was created",
		"the queue e was missing")
	var list []apitypes.Link
	if err := json.Unmarshal([]byte(run("", "shovel list --json", exit.OK)), &list); err != nil || len(list) == 0 || list[0].Name != "good" {
		t.Errorf("the list is %+v (%v), want the shovel \"good\" first", list, err)
	}
}

func TestOnlyARunningLinkWithAReasonWaits(t *testing.T) {
	lines := describeWaiting([]apitypes.Link{
		{State: apitypes.LinkRunning}, {State: apitypes.LinkTerminated, Reason: "no login"},
		{Vhost: "/", Kind: apitypes.LinkShovel, Name: "s", State: apitypes.LinkRunning, Reason: "no route"},
	})
	if got, want := strings.Join(lines, "\n"), "shovel 's' in vhost '/' waits: no route"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
