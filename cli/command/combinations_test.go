package command

import (
	"io"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

// parseOnly runs a command line, with an action that does nothing in place of the command's.
func parseOnly(t *testing.T, path string, args ...string) error {
	app := newApp(commands(), nil, io.Discard, io.Discard)
	command := cmdline.Root(app)
	for name := range strings.FieldsSeq(path) {
		command = command.Command(name)
	}
	command.Action = func(*cli.Context) error { return nil }
	return cmdline.Run(t.Context(), app, append(strings.Fields("mirrormq "+path), args...))
}

func wantUsageError(t *testing.T, what string, err error, text string) {
	t.Helper()
	if !exit.HasCode(err, exit.Usage) || !strings.Contains(err.Error(), text) {
		t.Errorf("%s: got %v, want a usage error with %q", what, err, text)
	}
}

func TestNoCommandDropsARepeatedFlagOrAnArgument(t *testing.T) {
	for path, command := range everyCommand() {
		if path == "" {
			continue
		}
		for _, f := range command.Flags {
			name, one, other := "--"+f.Names()[0], "=1", "=0" // Text, numbers and switches all take these.
			switch f.(type) {
			case *cli.DurationFlag:
				one = "=1s"
			case *cli.StringSliceFlag, *cli.IntSliceFlag:
				if err := parseOnly(t, path, name+one, name+other); err != nil {
					t.Errorf("%s %s: got %v, want it to take several values", path, name, err)
				}
				continue
			}
			wantUsageError(t, path, parseOnly(t, path, name+one, name+other), name+" is given twice")
		}
		if command.ArgsUsage == "" && len(command.Subcommands) == 0 {
			wantUsageError(t, path, parseOnly(t, path, "more"), `unexpected argument "more"`)
		}
	}
}

func TestAFlagMayBeRepeatedWithItsValue(t *testing.T) {
	if err := parseOnly(t, "publish", "-q", "q", "--count", "1", "--count=1", "-q=1", "--", "--count", "2"); err != nil {
		t.Error(err)
	}
}

// voidFlags holds command lines of which a part would have no effect, each with the texts that its error must have.
// DIR stands for a temporary directory, FREE for an address without a listener, and PORTS for free ports.
var voidFlags = map[string]string{
	"queue declare q --passive --ttl 1m":                            "--passive --ttl",
	"queue declare q --passive --arg a=1":                           "--passive --arg",
	"exchange declare x --passive --type topic":                     "--passive --type",
	"exchange declare x --hash-header h":                            "--hash-header x-consistent-hash",
	"queue declare q --ttl 1m --arg x-message-ttl:=5":               "--ttl --arg",
	"policy set p q --ttl 1m --arg message-ttl:=5":                  "--ttl --arg",
	"policy set p q --ttl 1m --apply-to exchanges":                  "--ttl --apply-to",
	"policy set p q --alternate x --apply-to queues":                "--alternate --apply-to",
	"publish q x -H a=1 --header a=2":                               "--header twice",
	"consume q --requeue --prefetch 5":                              "--requeue --prefetch",
	"consume q --exec cat --requeue":                                "--exec --requeue",
	"consume q --exec cat --no-ack":                                 "--exec --no-ack",
	"consume q --exec=":                                             "--exec empty",
	"consume q --ack=false":                                         "--ack --requeue",
	"get q --ack=false":                                             "--ack --requeue",
	"bind x q -k a -k b":                                            "--routing-key twice",
	"queues q --vhost=":                                             "--vhost empty",
	"stream readers s --vhost=":                                     "--vhost empty",
	"purge q --vhost=":                                              "--vhost empty",
	"status --promotions 9 --json":                                  "--promotions --json",
	"status --promotions 9 --watch":                                 "--promotions --watch",
	"trace start t --key=":                                          "--key empty",
	"login test u --certificate --password-stdin":                   "--certificate --password-stdin",
	"login test u --certificate --data DIR --url FREE":              "--data --url",
	"backup --check DIR/f --queue q":                                "--check --queue",
	"backup --check DIR/f --url FREE":                               "--check --url",
	"backup - --vhost=":                                             "--vhost empty",
	"restore - --queue=":                                            "--queue empty",
	"definitions export --vhost=":                                   "--vhost empty",
	"retry q --to=":                                                 "--to empty",
	"retry q --match=":                                              "--match empty",
	"migrate --to http://FREE --url FREE":                           "--to --url",
	"migrate --from amqp://FREE --dry-run --detach":                 "--dry-run --detach",
	"migrate --from amqp://FREE --dry-run --to-password-file DIR/f": "--to-password-file --to",
	"recover --data DIR --json --confirm c":                         "--json --confirm",
	"recover --data DIR --json b3.json":                             "--json b3.json",

	"serve --fsync-interval 1s":               "--fsync-interval interval",
	"serve --advertise-amqps h":               "--advertise-amqps --amqps",
	"serve --cors-max-age 1m":                 "--cors-max-age --cors-origins",
	"serve --hsts max-age=1":                  "--hsts --http",
	"serve --event-vhost v":                   "--event-vhost --event-exchange",
	"serve --prometheus-per-object":           "--prometheus-per-object --prometheus-tls",
	"cluster --groups 3 open":                 "--groups after",
	"cluster --data DIR PORTS -- --data DIR":  "--data after",
	"cluster --data DIR PORTS -- --http=FREE": "--http-port after",

	"bench run --ack-quorum leader --ack-quorum all": "--ack-quorum twice",
	"bench run --url FREE --brokers 3":               "--url --brokers",
	"bench run --url FREE --kill-after 1s":           "--url --kill-after",
	"bench idle --url FREE --broker null":            "--url --broker",
	"bench run --url=":                               "--url empty",
	"bench run --pid 1 --brokers 3":                  "--pid --brokers",
	"bench pinned --data DIR --dir DIR":              "--data --dir",
	"bench quorums --url FREE --delay 2ms":           "--url --delay",
	"bench quorums --brokers 3 --json --markdown":    "--json --markdown",
	"bench run --broker null --ack-quorum all":       "--ack-quorum --broker",
	"bench backlog --broker rabbitmq --binary b":     "--binary --broker",
	"bench run --broker jetstream --driver lean":     "--driver --broker",
	"bench run --consumers 0 --prefetch 5":           "--prefetch --consumers",
	"bench run --fill-first --count 5 --duration 1s": "--fill-first --duration",
	"bench compare --patterns redeclare":             "--patterns --scenario",
	"bench compare --connections 5":                  "--connections --scenario",
	"bench compare --scenario idle --rate 5":         "--rate --scenario",
}

func TestAFlagThatWouldHaveNoEffectIsRefused(t *testing.T) {
	fill := strings.NewReplacer(
		"serve ", "serve --check --data "+t.TempDir()+" --amqp 127.0.0.1:0 --http - ",
		"DIR", t.TempDir(), "FREE", "127.0.0.1:0", "PORTS", "--amqp-port 0 --http-port 0 --backbone-port 0",
	)
	for line, texts := range voidFlags {
		t.Run(line, func(t *testing.T) {
			clitest.Run(t, "", strings.Fields(fill.Replace(line))...).Want(t, exit.Usage, strings.Fields(texts)...)
		})
	}
}
