package command

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/urfave/cli/v2"
	"go.uber.org/goleak"

	"github.com/mirrormq/mirrormq/broker"
)

func TestMain(m *testing.M) {
	if os.Getenv(asCommand) != "" {
		os.Exit(Main("")) // A test has started this process to act as mirrormq.
	}
	// The developer's environment must not affect the tests.
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "MIRRORMQ_") && name != testURL {
			_ = os.Unsetenv(name)
		}
	}
	goleak.VerifyTestMain(m)
}

func TestFlagsMayFollowArguments(t *testing.T) {
	app := newApp(nil, io.Discard, io.Discard)
	for _, c := range []struct{ given, want string }{
		{"publish q body --count 5", "publish --count 5 -- q body"},
		{"publish --count 5 q", "publish --count 5 -- q"},
		{"consume q --follow -o json", "consume --follow -o json -- q"},
		{"consume q --count=3", "consume --count=3 -- q"},
		{"publish q --file -", "publish --file - -- q"},
		{"publish q -- --body -n", "publish -- q --body -n"},
		{"declare queue q --type quorum", "declare queue --type quorum -- q"},
		{"publish q --persistent=false b", "publish --persistent=false -- q b"},
		{"publish q --count", "publish --count -- q"},
		{"declare", "declare"},
		{"nope q --x", "nope q --x"},
		{"--help", "--help"},
		{"publish q --count 5 -h", "publish --help"},
		{"user add shop --help", "user add --help"},
		{"publish q --header --help", "publish --header --help -- q"},
		{"publish q -- --help", "publish -- q --help"},
		{"publish q --generate-bash-completion", "publish q --generate-bash-completion"},
	} {
		args := append([]string{"mirrormq"}, strings.Fields(c.given)...)
		before := slices.Clone(args)
		got := strings.Join(permute(app, args)[1:], " ")
		if got != c.want {
			t.Errorf("%s: got %s, want %s", c.given, got, c.want)
		}
		if !slices.Equal(args, before) {
			t.Errorf("%s: the arguments were changed", c.given)
		}
	}
}

func TestWrongUsageIsExplained(t *testing.T) {
	for _, c := range []struct{ args, stderr string }{
		{"publsh q", `no command "publsh"; did you mean "publish"?`},
		{"zzzzzz", `no command "zzzzzz"`},
		{"declare qeue q", `did you mean "queue"?`},
		{"publish", "publish where?"},
		{"publish q --nope", "no such flag: --nope"},
		{"publish q --count x", `--count "x": a whole number is wanted`},
		{"publish q --rate x", `--rate "x": a number is wanted`},
		{"publish q --confirm=maybe", `--confirm "maybe": write true or false`},
		{"publish q x --timeout 30", `--timeout "30": the unit is missing: write 30s`},
		{"publish q x --count", "--count needs a value"},
		{"publish --content-type -- q x", "--content-type needs a value, and is followed by --;"},
		{"publish q x --content-type --persistent", "write --content-type=--persistent"},
		{"publish q x -k -q", "-k needs a value, and is followed by -q;"},
		{"user add --tags --api x u", "--tags needs a value"},
		{"publish q a b", "give one body"},
		{"publish q a --size 5", "give one body"},
		{"publish q --size 1XB", "no size"},
		{"publish q a --count 0", "at least 1"},
		{"publish q a --window 0", "at least 1"},
		{"publish q a --header x", "name=text"},
		{"publish q a --header x:=y", "is not JSON"},
		{"publish q a --priority 256", "from 0 to 255"},
		{"publish q a --rate -1", "not below 0"},
		{"consume", "needs a queue"},
		{"consume a b", `unexpected argument "b"`},
		{"consume q --output xml", "use body, raw, json"},
		{"consume q --ack --requeue", "choose one"},
		{"consume q --prefetch 70000", "from 0 to 65535"},
		{"get q --count 0", "at least 1"},
		{"bind e", "needs a queue"},
		{"log verify", "needs a data directory"},
		{"queues a b", "unexpected argument"},
		{"status --api ftp://x", "no HTTP URL"},
		{"publish q a --url http://x", "--url"},
	} {
		command(t, "", strings.Fields(c.args)...).want(t, exitUsage, c.stderr, "hint: ")
	}
}

func TestNamesThatCantBeAreRefusedAtOnce(t *testing.T) {
	url, api := startBroker(t)
	long := strings.Repeat("q", 256)
	for _, line := range []string{
		"publish NAME x", "publish --declare NAME x", "consume NAME", "get NAME", "declare queue NAME", "declare exchange NAME",
		"bind amq.direct NAME", "unbind amq.direct NAME", "purge NAME", "delete queue NAME", "delete exchange NAME",
	} {
		for name, want := range map[string]string{long: "256 bytes", "": ""} {
			if line == "declare queue NAME" && name == "" {
				continue // The broker generates a name.
			}
			args := strings.Fields(line)
			args[slices.Index(args, "NAME")] = name
			if r := command(t, "", append(args, "--url", url)...).want(t, exitUsage, want); strings.Contains(r.stderr, long) || strings.Contains(r.stderr, "lost") {
				t.Errorf("%s: got %s, want an error that mentions neither the full name nor a lost connection", line, r.stderr)
			}
		}
	}
	command(t, "", "queues", "", "--api", api).want(t, exitUsage, "the queue's name is empty")
	command(t, "", "declare", "queue", "q", "--arg", long+"=1", "--url", url).want(t, exitUsage, "256 bytes")
}

func TestEveryCommandHasHelpWithExamples(t *testing.T) {
	var walk func(path []string, commands []*cli.Command)
	walk = func(path []string, commands []*cli.Command) {
		for _, c := range commands {
			here := append(slices.Clone(path), c.Name)
			r := command(t, "", append(here, "--help")...).want(t, exitOK)
			if !strings.Contains(r.stdout, c.Usage) {
				t.Errorf("%v --help lacks the usage line: %s", here, r.stdout)
			}
			if len(c.Subcommands) == 0 && path == nil && !strings.Contains(r.stdout, "Examples:\n      mirrormq ") &&
				!strings.Contains(r.stdout, "Examples:") {
				t.Errorf("%v --help has no examples", here)
			}
			walk(here, c.Subcommands)
		}
	}
	walk(nil, newApp(nil, io.Discard, io.Discard).Commands)
	command(t, "", "--help").want(t, exitOK)
	if r := command(t, ""); !strings.Contains(r.stdout, "Exit codes:") || r.code != exitOK {
		t.Errorf("no arguments: got %+v, want the help and exit code 0", r)
	}
}

func TestExitCodesOfErrors(t *testing.T) {
	for _, c := range []struct {
		err  error
		code int
	}{
		{errors.New("x"), exitFailure},
		{usage("x"), exitUsage},
		{fmt.Errorf("around: %w", fail(exitEmpty, "", "x")), exitEmpty},
		{&amqp.Error{Code: 404, Reason: "NOT_FOUND - no queue 'q' in vhost '/'", Server: true}, exitNotFound},
		{&amqp.Error{Code: 403, Reason: "ACCESS_REFUSED", Server: true}, exitRefused},
		{&amqp.Error{Code: 405, Reason: "RESOURCE_LOCKED", Server: true}, exitRefused},
		{&amqp.Error{Code: 406, Reason: "PRECONDITION_FAILED", Server: true}, exitRefused},
		{&amqp.Error{Code: 530, Reason: "NOT_ALLOWED", Server: true}, exitRefused},
		{&amqp.Error{Code: 320, Reason: "CONNECTION_FORCED", Server: true}, exitConnect},
		{amqp.ErrClosed, exitConnect},
		{&net.OpError{Op: "read", Err: errors.New("reset")}, exitConnect},
		{io.EOF, exitConnect},
		{context.Canceled, exitInterrupted},
		{context.DeadlineExceeded, exitTimeout},
	} {
		if got := classify(c.err); got.code != c.code || got.Error() == "" {
			t.Errorf("%v: code %d, want %d", c.err, got.code, c.code)
		}
	}
}

func TestNobodyListens(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address := l.Addr().String()
	_ = l.Close()
	command(t, "", "publish", "q", "x", "--url", "amqp://"+address+",amqp://"+address).
		want(t, exitConnect, "cannot connect to "+address, "hint: is the broker running?")
	command(t, "", "status", "--api", "http://"+address).want(t, exitConnect, "cannot reach "+address, "hint: is the broker running")
}

func TestCompletion(t *testing.T) {
	for shell, text := range map[string]string{"bash": "complete -o", "zsh": "#compdef", "fish": "complete -c mirrormq"} {
		if r := command(t, "", "completion", shell).want(t, exitOK); !strings.Contains(r.stdout, text) {
			t.Errorf("the %s script lacks %q: %s", shell, text, r.stdout)
		}
	}
	// urfave/cli reads the words to complete directly from os.Args.
	before := os.Args
	t.Cleanup(func() { os.Args = before })
	for line, want := range map[string]string{"": "publish\n", "declare": "queue\nexchange\n", "user": "list\nadd\npassword\ntags\npermit\nforbid\ndelete\n", "user add --pass": "--password-stdin\n", "publish --co": "--count\n"} {
		os.Args = append(append([]string{"mirrormq"}, strings.Fields(line)...), "--generate-bash-completion")
		if r := command(t, "", os.Args[1:]...); !strings.Contains(r.stdout, want) {
			t.Errorf("completing %q printed %q, want %q in it", line, r.stdout, want)
		}
	}
}

func TestVersion(t *testing.T) {
	r := command(t, "", "version").want(t, exitOK)
	if !strings.HasPrefix(r.stdout, "mirrormq "+broker.BuildVersion) {
		t.Errorf("got %s, want the program's name and version", r.stdout)
	}
}

func TestOutputIsPlainWhereNobodyWatches(t *testing.T) {
	var b bytes.Buffer
	if err := table(&b, []string{"A", "LONG"}, [][]string{{"1", "2"}, {"333", "4"}}); err != nil {
		t.Fatal(err)
	}
	if got, want := b.String(), "A    LONG\n1    2\n333  4\n"; got != want {
		t.Fatalf("got %q, want %q", got, want)
	}
}

func TestCommandsAreShownAsTheyCanBeTyped(t *testing.T) {
	defer func(was string) { os.Args[0] = was }(os.Args[0])
	os.Args[0] = "./mirrormq"
	command(t, "", "list", "queues").want(t, exitUsage, "did you mean ./mirrormq queue list?", "hint: see ./mirrormq --help")
	command(t, "", "queues", "--api", "http://127.0.0.1:1").want(t, exitConnect, "start one with: ./mirrormq serve")
	if r := command(t, "", "publish", "--help"); !strings.Contains(r.stdout, " ./mirrormq publish --declare") {
		t.Errorf("want examples that begin with ./mirrormq, got: %s", r.stdout)
	}
}
