package apicommands_test

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

func TestATerminalAsksBeforeAPolicyDropsMessages(t *testing.T) {
	run := startShell(t)
	run("publish --declare q x --count 5").Want(t, exit.OK)
	const script = `"$0" policy set cap q --max-length 1; echo code $?`
	if text := clitest.OnTerminal(t, script, "n\n"); !strings.Contains(text, "4 of the 5 messages") || !strings.Contains(text, "code 130") {
		t.Errorf("got %q, want the number of messages and the exit code 130", text)
	}
	run("policy list").Want(t, exit.OK, "no policies")
	if text := clitest.OnTerminal(t, script, "y\n"); !strings.Contains(text, "was created") {
		t.Errorf("got %q, want a new policy", text)
	}
}

func TestTheListOfQueuesFitsTheTerminal(t *testing.T) {
	run := startShell(t)
	run("publish --declare orders-of-europe x --delay 1h").Want(t, exit.OK)
	run("queue declare "+strings.Repeat("long", 25)).Want(t, exit.OK)
	text := clitest.OnTerminal(t, `NO_COLOR=1 "$0" queue list`, "") // A terminal without a size counts as 80 columns wide.
	if header, _, _ := strings.Cut(text, "\r\n"); len(header) > 80 || !strings.Contains(header, "DELAYED") || !strings.Contains(text, "also shows VHOST") {
		t.Errorf("got\n%s\nwant at most 80 columns, the delayed messages, and a note", text)
	}
	if !strings.Contains(text, "orders-of-europe ") || !strings.Contains(text, "…") || !strings.Contains(text, "whole names") {
		t.Errorf("got\n%s\nwant only the long name cut, and a note", text)
	}
	run("queue list --columns delayed,retried,name").WantOut(t,
		"DELAYED  RETRIED  NAME\n0        0        "+strings.Repeat("long", 25)+"\n1        0        orders-of-europe\n")
	run("queue list --columns group orders-of-europe").WantOut(t, "GROUP\n1\n")
	run("queue list --columns nmae").Want(t, exit.Usage, "choose from vhost, name")
}

func TestATerminalAsksBeforeADeletionTakesMoreWithIt(t *testing.T) {
	run := startShell(t)
	for _, line := range []string{"publish --declare q x --count 5", "exchange declare x --auto-delete", "bind x q --routing-key a/b",
		"publish --declare later x --count 3 --delay 1h"} {
		run(line).Want(t, exit.OK)
	}
	for command, want := range map[string]string{
		"queue delete q":               `deletes queue "q" with its 5 messages`,
		"unbind x q --routing-key a/b": `exchange "x" loses its last binding`,
		"purge q":                      `deletes 5 waiting messages in queue "q"`,
		"purge later":                  `deletes 3 waiting messages in queue "later"`,
		"delayed cancel later --all":   `Delete 3 delayed messages of queue "later"?`,
	} {
		if text := clitest.OnTerminal(t, `"$0" `+command+`; echo code $?`, "n\n"); !strings.Contains(text, want) || !strings.Contains(text, "code 130") {
			t.Errorf("%s printed %q, want %q and the exit code 130", command, text, want)
		}
	}
	run("exchange declare x --passive").Want(t, exit.OK)
	run("queue delete q").Want(t, exit.OK, "with 5 messages")
	if text := clitest.OnTerminal(t, `"$0" purge later --yes`, ""); !strings.Contains(text, "3 messages dropped") {
		t.Errorf("purge --yes printed %q, want 3 dropped messages", text)
	}
}

func TestATerminalAsksAUserWhoMayNotUseTheAPI(t *testing.T) {
	run := startShell(t)
	run("publish --declare q x --count 5").Want(t, exit.OK)
	actAsApplication(t)
	for _, command := range []string{"purge q", "queue delete q"} {
		if text := clitest.OnTerminal(t, `"$0" `+command+`; echo code $?`, "n\n"); !strings.Contains(text, "5 waiting messages") || !strings.Contains(text, "code 130") {
			t.Errorf("%s printed %q, want 5 messages and the exit code 130", command, text)
		}
	}
	if text := clitest.OnTerminal(t, `"$0" purge q`, "y\n"); !strings.Contains(text, "5 messages dropped") {
		t.Errorf("purge printed %q, want 5 dropped messages", text)
	}
}
