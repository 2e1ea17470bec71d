package command

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestMain(m *testing.M) { clitest.Main(m, Main, Run) }

func TestWrongUsageIsExplained(t *testing.T) {
	for _, c := range []struct{ args, stderr string }{
		{"publsh q", `no command "publsh"; did you mean "publish"?`},
		{"zzzzzz", `no command "zzzzzz"`},
		{"queue declar q", `did you mean "declare"?`},
		{"declare queue q", "did you mean mirrormq queue declare q?"},
		{"publish", "publish where?"},
		{"publish q --nope", "no such flag: --nope"},
		{"publish q --count x", `--count "x": expected a whole number`},
		{"publish q --rate x", `--rate "x": expected a number`},
		{"publish q --confirm=maybe", `--confirm "maybe": write true or false`},
		{"queue declare q --ttl 60000", "write 60000ms for milliseconds"},
		{"publish q x --timeout 30", `--timeout "30": the unit is missing: write 30s`},
		{"publish q x --count", "--count needs a value"},
		{"publish --content-type -- q x", "--content-type needs a value, and is followed by --;"},
		{"publish q x --content-type --persistent", "write --content-type=--persistent"},
		{"publish q x -k -q", "-k needs a value, and is followed by -q;"},
		{"user add --tags --api x u", "--tags needs a value"},
		{"publish q a b", "give one body"},
		{"publish q a --size 5", "give one body"},
		{"publish q --size 1XB", "is not a size"},
		{"publish q a --count 0", "at least 1"},
		{"publish q a --window 0", "at least 1"},
		{"publish q a --header x", "name=text"},
		{"publish q a --header x:=y", "is not JSON"},
		{"publish q a --priority 256", "from 0 to 255"},
		{"publish q a --rate -1", "must not be negative"},
		{"consume", "needs a queue"},
		{"consume a b", `unexpected argument "b"`},
		{"consume q --output xml", "use body, raw, json"},
		{"consume q --ack --requeue", "choose one"},
		{"consume q --prefetch 70000", "from 0 to 65535"},
		{"get q --count 0", "at least 1"},
		{"bind e", "needs a queue"},
		{"log verify", "needs a data directory"},
		{"queues a b", "unexpected argument"},
		{"status --api ftp://x", "--api: the scheme must be"},
		{"publish q a --url ftp://x", "--url"},
	} {
		clitest.Run(t, "", strings.Fields(c.args)...).Want(t, exit.Usage, c.stderr, "hint: ")
	}
}

func TestInvalidNamesAreRefusedAtOnce(t *testing.T) {
	url, api := clitest.StartBroker(t)
	long := strings.Repeat("q", 256)
	for _, line := range []string{
		"publish NAME x", "publish --declare NAME x", "consume NAME", "get NAME", "queue declare NAME", "exchange declare NAME",
		"bind amq.direct NAME", "unbind amq.direct NAME", "purge NAME", "queue delete NAME", "exchange delete NAME",
	} {
		for name, want := range map[string]string{long: "256 bytes", "": ""} {
			if line == "queue declare NAME" && name == "" {
				continue // The broker generates a name.
			}
			args := strings.Fields(line)
			args[slices.Index(args, "NAME")] = name
			if r := clitest.Run(t, "", append(args, "--url", url)...).Want(t, exit.Usage, want); strings.Contains(r.Stderr, long) || strings.Contains(r.Stderr, "lost") {
				t.Errorf("%s: got %s, want an error that mentions neither the full name nor a lost connection", line, r.Stderr)
			}
		}
	}
	clitest.Run(t, "", "queues", "", "--api", api).Want(t, exit.Usage, "the queue's name is empty")
	clitest.Run(t, "", "queue", "declare", "q", "--arg", long+"=1", "--url", url).Want(t, exit.Usage, "256 bytes")
}

func TestEveryCommandHasHelpWithExamples(t *testing.T) {
	var walk func(path []string, commands []*cli.Command)
	walk = func(path []string, commands []*cli.Command) {
		for _, c := range commands {
			here := append(slices.Clone(path), c.Name)
			r := clitest.Run(t, "", append(here, "--help")...).Want(t, exit.OK)
			testsupport.ExpectText(t, fmt.Sprint(here, " --help"), oneLine(r.Stdout), c.Usage)
			if len(c.Subcommands) == 0 && path == nil && !strings.Contains(r.Stdout, "Examples:\n      mirrormq ") &&
				!strings.Contains(r.Stdout, "Examples:") {
				t.Errorf("%v --help has no examples", here)
			}
			walk(here, c.Subcommands)
		}
	}
	walk(nil, newApp(commands(), nil, io.Discard, io.Discard).Commands)
	clitest.Run(t, "", "--help").Want(t, exit.OK)
	if r := clitest.Run(t, ""); !strings.Contains(r.Stdout, "Exit codes:") || r.Code != exit.OK {
		t.Errorf("no arguments: got %+v, want the help and exit code 0", r)
	}
}

func TestCommandsReportAnUnreachableBroker(t *testing.T) {
	dead, err := freeport.Addresses(1)
	testsupport.Must(t, err)
	address := dead[0]
	clitest.Run(t, "", "publish", "q", "x", "--url", "amqp://"+address+",amqp://"+address).
		Want(t, exit.Connect, "cannot connect to "+address, "hint: is the broker running?")
	clitest.Run(t, "", "status", "--api", "http://"+address).Want(t, exit.Connect, "cannot reach "+address, "hint: is the broker running")
}

func TestCompletion(t *testing.T) {
	for shell, text := range map[string]string{"bash": "complete -o", "zsh": "#compdef", "fish": "complete -c mirrormq"} {
		testsupport.ExpectText(t, "the script for "+shell, clitest.Run(t, "", "completion", shell).Want(t, exit.OK).Stdout, text)
	}
	// urfave/cli reads the words to complete directly from os.Args.
	before := os.Args
	t.Cleanup(func() { os.Args = before })
	for line, want := range map[string]string{"": "publish\n", "user": "list\nadd\npassword\ntags\npermit\nforbid\ndelete\n", "user add --pass": "--password-stdin\n", "publish --co": "--count\n"} {
		os.Args = append(append([]string{"mirrormq"}, strings.Fields(line)...), "--generate-bash-completion")
		testsupport.ExpectText(t, "completing "+line, clitest.Run(t, "", os.Args[1:]...).Stdout, want)
	}
}

func TestVersion(t *testing.T) {
	r := clitest.Run(t, "", "version").Want(t, exit.OK)
	if !strings.HasPrefix(r.Stdout, "mirrormq "+broker.BuildVersion) {
		t.Errorf("got %s, want the program's name and version", r.Stdout)
	}
}

func TestExamplesUseTheInvokedProgramName(t *testing.T) {
	defer func(was string) { os.Args[0] = was }(os.Args[0])
	os.Args[0] = "./mirrormq"
	clitest.Run(t, "", "ls", "queues").Want(t, exit.Usage, "did you mean ./mirrormq queue list?", "hint: see ./mirrormq --help")
	clitest.Run(t, "", "queues", "--api", "http://127.0.0.1:1").Want(t, exit.Connect, "start one with: ./mirrormq serve")
	testsupport.ExpectText(t, "the examples", clitest.Run(t, "", "publish", "--help").Stdout, " ./mirrormq publish --declare")
}

func TestTheUsualWaysToAskForHelpAndVersion(t *testing.T) {
	for _, c := range []struct {
		args, want string
		code       int
	}{
		{"--version", "mirrormq " + broker.BuildVersion, exit.OK},
		{"-v", "mirrormq " + broker.BuildVersion, exit.OK},
		{"help", "Run brokers:", exit.OK},
		{"help queue declare", "mirrormq queue declare", exit.OK},
		{"publish orders --help", "mirrormq publish orders --file", exit.OK},
		{"publish --hepl", "did you mean --help?", exit.Usage},
		{"publish -e x --exchange y z", "two names of one flag", exit.Usage},
	} {
		var stdout, stderr strings.Builder
		code := Run(t.Context(), append([]string{"mirrormq"}, strings.Fields(c.args)...), strings.NewReader(""), &stdout, &stderr)
		if said := stdout.String() + stderr.String(); code != c.code || !strings.Contains(said, c.want) {
			t.Errorf("%s: exit code %d, output %s; want %d and %q", c.args, code, said, c.code, c.want)
		}
	}
}
