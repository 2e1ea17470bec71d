package apicommands_test

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// paste runs a command as a shell would read it.
func paste(t *testing.T, command string) clitest.Result {
	t.Helper()
	if _, err := exec.LookPath("bash"); err != nil {
		testsupport.Impossible(t, "bash is not installed")
	}
	words, err := exec.Command("bash", "-c", `mirrormq() { printf '%s\0' "$@"; }; `+command).Output()
	testsupport.Must(t, err)
	return clitest.Run(t, "", strings.Split(strings.TrimSuffix(string(words), "\x00"), "\x00")...)
}

// pasteHint runs the last command that a result suggests.
func pasteHint(t *testing.T, r clitest.Result) clitest.Result {
	t.Helper()
	found := regexp.MustCompile(`(?m)^.*(mirrormq \w.*?)(, or publish.*)?$`).FindAllStringSubmatch(r.Stderr, -1)
	if found == nil {
		t.Fatalf("want a command in: %s", r.Stderr)
	}
	return paste(t, found[len(found)-1][1])
}

func TestAPolicyIsAdvisedOnlyIfItWins(t *testing.T) {
	run := startShell(t)
	for _, c := range []struct {
		queue, first, second string
		wins                 bool
	}{
		{"longer", "--max-length 2", "--max-length 100", false},
		{"shorter", "--max-length 100", "--max-length 2", true},
		{"older", "--ttl 1m", "--ttl 1h", false},
		{"added", "", "--retry all --retry-min 1s", true},
		{"elsewhere", "--dead-letter a", "--dead-letter b", false},
		{"classic", "--overflow drop-head", "--overflow reject-publish", false},
		{"quorum", "--type quorum --overflow drop-head", "--type quorum --overflow reject-publish", true},
		{"stream", "--type stream --max-length-bytes 1MB", "--type stream --max-length-bytes 1GB", true},
	} {
		run("queue declare "+c.queue+" "+c.first).Want(t, exit.OK)
		refusal := run("queue declare "+c.queue+" "+c.second).Want(t, exit.Refused)
		if advised := strings.Contains(refusal.Stderr, "policy set"); advised != c.wins {
			t.Fatalf("%s after %s: want the advice of a policy: %v; got %s", c.second, c.first, c.wins, refusal.Stderr)
		}
		if !c.wins {
			pasteHint(t, refusal).Want(t, exit.OK, "has the overrides "+c.second)
			continue
		}
		set := pasteHint(t, refusal).Want(t, exit.OK, "it applies to 1 queue ("+c.queue+")")
		if shown := run("queue show " + c.queue).Stdout; strings.Contains(set.Stderr+shown, "warning") || strings.Contains(shown, "overruled by the argument") {
			t.Errorf("want the advised policy to win, got %s%s", set.Stderr, shown)
		}
	}
}

func TestSettingAPolicyNamesWhatOverrulesIt(t *testing.T) {
	run := startShell(t)
	for _, line := range []string{
		"queue declare q1 --max-length 2", "queue declare q2 --max-length 100", "queue declare q3 --max-length 500", "queue declare q4",
		"policy set cap ^q4$ --operator --max-length 7", "exchange declare x --alternate a",
	} {
		run(line).Want(t, exit.OK)
	}
	warnings := []string{
		"max-length has no effect on 1 queue (q1 keeps 2): the declared argument wins",
		"max-length has no effect on 1 queue (q4 keeps 7): an operator policy wins", "mirrormq queue set overrides",
	}
	wantField(t, run("policy set p ^q --max-length 100 --json").Want(t, exit.OK, warnings...), "queues", `["q1","q2","q3","q4"]`)
	run(`rabbitmqctl -q set_policy p ^q {"max-length":100}`).Want(t, exit.OK, warnings...).WantOut(t, "")
	run("policy set e ^x$ --alternate b").Want(t, exit.OK, `alternate-exchange has no effect on 1 exchange (x keeps "a")`)

	// The broker agrees: each queue keeps as many messages as the warnings say.
	for queue, want := range map[string]string{"q1": "2", "q3": "100", "q4": "7"} {
		run("publish "+queue+" m --count 120").Want(t, exit.OK)
		wantField(t, run("purge --json "+queue), "message_count", want)
	}
}

func TestPastedHintsKeepTheVhostAndOddNames(t *testing.T) {
	startShell(t)
	const vhost, name = "my shop", "-it's $a=b"
	run := func(command string, names ...string) clitest.Result {
		return clitest.Run(t, "", append(append(strings.Fields(command), "--vhost", vhost, "--"), names...)...)
	}
	pasteHint(t, run("get", name).Want(t, exit.Refused)).Want(t, exit.OK) // It adds the vhost.
	pasteHint(t, run("get", name).Want(t, exit.NotFound)).Want(t, exit.OK)
	pasteHint(t, run("bind", name, name).Want(t, exit.NotFound)).Want(t, exit.OK)
	run("bind", name, name).Want(t, exit.OK)
	pasteHint(t, run("queue declare --ttl 1h", name).Want(t, exit.Refused)).Want(t, exit.OK, "it applies to 1 queue")

	pasteHint(t, run("publish", "new one", "m").Want(t, exit.Undelivered)).Want(t, exit.OK)
	run("publish --delay 1h", "new one", "later").Want(t, exit.OK)
	testsupport.ExpectText(t, "the delayed messages", pasteHint(t, run("get", "new one").Want(t, exit.Empty)).Stdout, "later")

	run("queue declare --type stream", "a stream").Want(t, exit.OK)
	pasteHint(t, run("purge", "a stream")).Want(t, exit.OK, "it applies to 1 queue")
	pasteHint(t, run("stream delete-offset", "a stream", "reader").Want(t, exit.NotFound)).Want(t, exit.OK)

	run("shovel add --from-queue a --to-queue b", name).Want(t, exit.OK)
	pasteHint(t, run("shovel add --from-queue a --to-queue b", name).Want(t, exit.Refused)).Want(t, exit.OK)
}

func TestHintsRemindOfATypedAddress(t *testing.T) {
	url, _ := clitest.StartBroker(t)
	shell := clitest.Shell{URL: url}
	shell.Run(t, "", "get", "q").Want(t, exit.NotFound, "mirrormq queue declare q", "with --url again")
	shell.Run(t, "", "queue", "rm", "q").Want(t, exit.Usage, "mirrormq queue delete q? Give it your flags again")
}

func TestAnEmptyValueSelectsNoDefault(t *testing.T) {
	run := startShell(t)
	run("queue declare q").Want(t, exit.OK)
	run("queue show q --vhost=").Want(t, exit.Usage, "--vhost is empty")
	t.Setenv("MIRRORMQ_URL", "")
	testsupport.Must(t, os.Unsetenv("MIRRORMQ_API"))
	run("vhost delete shop").Want(t, exit.Usage, "MIRRORMQ_URL")
}
