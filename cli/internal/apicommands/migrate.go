package apicommands

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/consent"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// lookTime is the default timeout of one request. A look at a large old broker is slow.
const lookTime = 2 * time.Minute

const migrateHelp = `The cluster copies the definitions of the old broker, and bridges its queues. Then
you move publishers and consumers, one by one, in any order. Once the old broker has
no clients, the cluster drains it. The command exits with 0 when the migration is
ready for --finish. Until then, --back returns everything to the old broker. If a
full queue without consumers holds the drain up, the command exits with 5.

The cluster does the work and keeps the state, so Ctrl-C is safe. Type the command
again, even without --from, to see the state.

If a URL names a user but no password, the password comes from the password file,
from MIRRORMQ_FROM_PASSWORD or MIRRORMQ_TO_PASSWORD, or from a prompt.

Examples:
   mirrormq migrate --from amqps://admin@old.example --dry-run
   mirrormq migrate --from amqps://admin@old.example --to amqp://root@new.example
   mirrormq migrate --to amqp://root@new.example --finish`

// MigrateCommand returns the command "migrate".
func MigrateCommand() *cli.Command {
	return &cli.Command{
		Name: "migrate", Usage: "bring definitions and messages from a running RabbitMQ", Description: migrateHelp,
		Flags: api.SlowFlags(lookTime,
			&cli.StringFlag{Name: "from", Usage: "the old broker's AMQP `URL`, or a comma-separated list of its nodes"},
			&cli.StringFlag{Name: "from-api", Usage: "the `URL` of the old broker's management API (one for each node, with commas), or none; derived from --from by default"},
			&cli.StringFlag{Name: "from-password-file", Usage: "read the password for --from and --from-api from `FILE`; - for standard input"},
			&cli.StringFlag{Name: "to", Usage: "this cluster's AMQP or HTTP `URL`, or a comma-separated list; without it, --url"},
			&cli.StringFlag{Name: "to-password-file", Usage: "read the password for --to from `FILE`; - for standard input"},
			&cli.StringSliceFlag{Name: "vhost", Usage: "migrate only `VHOST`; may be repeated"},
			&cli.StringSliceFlag{Name: "ordered", Usage: "keep the order of `QUEUE`, by bridging it one way only; may be repeated"},
			&cli.StringFlag{Name: "definitions", Usage: "with --from-api none: read the old broker's definitions from `FILE`"},
			&cli.StringSliceFlag{Name: "queue", Usage: "with --from-api none: migrate `QUEUE`; may be repeated"},
			&cli.DurationFlag{Name: "quiet-time", Value: 10 * time.Second, Usage: "drain a side once it has had no clients for `TIME`"},
			&cli.BoolFlag{Name: "dry-run", Usage: "only report what would come along; this needs no cluster"},
			&cli.BoolFlag{Name: "drain", Usage: "drain now, without waiting for the clients to leave"},
			&cli.BoolFlag{Name: "finish", Usage: "lock the users of the old broker out, drain it once more, and end the migration"},
			&cli.BoolFlag{Name: "force", Usage: "with --finish: finish even if clients remain, or nodes or queues are down; messages that no bridge can take stay where they are"},
			&cli.BoolFlag{Name: "back", Usage: "return to the old broker; with --finish, end the migration there"},
			&cli.BoolFlag{Name: "forward", Usage: "undo --back"},
			&cli.BoolFlag{Name: "cancel", Usage: "stop at once, and leave all messages where they are"},
			&cli.BoolFlag{Name: "detach", Usage: "show the state once, and don't follow the migration"},
			&cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Usage: "don't ask for confirmation; without a terminal, a start that leaves something out needs this flag"},
		),
		Action: migrate,
	}
}

// migrationChanges lists the flags that change a running migration, in the order of their requests.
// All but the last are also the ends of API paths.
var migrationChanges = []string{"back", "forward", "drain", "finish", "cancel"}

func namesOldBroker(c *cli.Context) bool { return c.IsSet("from") || c.IsSet("from-api") }

// namesDestination reports whether a dry run asks a cluster, instead of a broker that it starts for the trial.
func namesDestination(c *cli.Context) bool {
	return c.IsSet("to") || c.IsSet("api") || c.IsSet("url")
}

func migrate(c *cli.Context) error {
	if err := checkMigrateFlags(c); err != nil {
		return err
	}
	if c.Bool("dry-run") {
		return dryRun(c)
	}
	if err := useDestination(c); err != nil {
		return err
	}
	m, err := fetchMigration(c)
	switch {
	case err != nil:
		return err
	case m == nil && (!namesOldBroker(c) || slices.ContainsFunc(migrationChanges, c.Bool)):
		return exit.Errorf(exit.NotFound, "start one with: mirrormq migrate --from amqp://USER@HOST", "this cluster has no migration")
	case m != nil && m.Step != apitypes.StepDone && isSameOldBroker(c, m) && changedOption(c, m) != "":
		return exit.Errorf(exit.Refused, "leave the flag out, or end the migration with --cancel and start anew",
			"the migration runs already, and --%s differs from its start", changedOption(c, m))
	case slices.ContainsFunc(migrationChanges, c.Bool):
		err = changeMigration(c, m)
	case namesOldBroker(c):
		err = startMigration(c, m)
	}
	if err != nil {
		return err
	}
	return followMigration(c)
}

// checkMigrateFlags refuses flags that contradict each other.
func checkMigrateFlags(c *cli.Context) error {
	if _, err := cmdline.Positional(c); err != nil {
		return err
	}
	modes := slices.DeleteFunc(append([]string{"dry-run"}, migrationChanges...), func(flag string) bool { return !c.Bool(flag) })
	if c.Bool("back") && (c.Bool("drain") || c.Bool("finish")) {
		modes = slices.DeleteFunc(modes, func(flag string) bool { return flag == "back" })
	}
	for _, flag := range []string{"from-password-file", "vhost", "ordered", "definitions", "queue", "quiet-time", "dry-run"} {
		if c.IsSet(flag) && !namesOldBroker(c) {
			return exit.Usagef("--%s needs --from with the old broker's URL", flag)
		}
	}
	readers := slices.DeleteFunc([]string{"from-password-file", "to-password-file", "definitions"}, func(flag string) bool { return c.String(flag) != "-" })
	listed := c.IsSet("definitions") || c.IsSet("queue")
	switch {
	case len(modes) > 1:
		return exit.Usagef("--%s can't be combined with --%s", modes[0], modes[1])
	case c.IsSet("to") && cmdline.IsTyped(c, "url"):
		return exit.Usagef("--to can't be combined with --url: both name this cluster")
	case c.Bool("dry-run") && c.Bool("detach"):
		return exit.Usagef("--dry-run can't be combined with --detach")
	case c.Bool("dry-run") && c.IsSet("to-password-file") && !namesDestination(c):
		return exit.Usagef("with --dry-run, --to-password-file needs --to")
	case c.Bool("force") && !c.Bool("finish"):
		return exit.Usagef("--force needs --finish")
	case len(readers) > 1:
		return exit.Usagef("--%s and --%s can't both read standard input", readers[0], readers[1])
	case c.String("from-api") == apitypes.NoAPI && (!c.IsSet("from") || !listed):
		return exit.Usagef("--from-api none needs --from, and either --definitions or --queue")
	case listed && c.IsSet("from-api") && c.String("from-api") != apitypes.NoAPI:
		return exit.Usagef("--definitions and --queue replace the management API, so they can't be combined with its URL")
	case c.Duration("quiet-time") < 100*time.Millisecond || c.Duration("quiet-time") > 10*time.Minute:
		return exit.Usagef("--quiet-time must be from 100ms to 10m")
	}
	return nil
}

// changedOption returns a flag that asks for something else than the running migration does, or "". Only a start reads
// these flags, but a user may type the whole line again.
func changedOption(c *cli.Context, m *apitypes.Migration) string {
	differs := func(flag string, running []string) bool {
		return c.IsSet(flag) && !slices.Equal(sortedSet(c.StringSlice(flag)), sortedSet(running))
	}
	// The list of queues is complete only while the bridges run.
	isNewQueue := func(name string) bool { return m.Live && !hasQueue(m, name) }
	switch {
	case differs("vhost", m.Vhosts):
		return "vhost"
	case differs("ordered", m.Ordered):
		return "ordered"
	case slices.ContainsFunc(c.StringSlice("queue"), isNewQueue):
		return "queue"
	case c.IsSet("quiet-time") && m.QuietMillis > 0 && int(c.Duration("quiet-time").Milliseconds()) != m.QuietMillis:
		return "quiet-time"
	}
	return ""
}

func sortedSet(names []string) []string { return slices.Compact(slices.Sorted(slices.Values(names))) }

func hasQueue(m *apitypes.Migration, name string) bool {
	return slices.ContainsFunc(m.Queues, func(q apitypes.MigrationQueue) bool { return q.Name == name })
}

// fetchMigration returns the status of the cluster's migration, or nil if there is none.
func fetchMigration(c *cli.Context) (*apitypes.Migration, error) {
	m := &apitypes.Migration{}
	err := api.WithTimeout(c, min(c.Duration("timeout"), api.DefaultTimeout), func(ctx context.Context, a *api.Client) error {
		return a.Get(ctx, "migration", m)
	})
	if exit.IsNotFound(err) {
		return nil, nil
	}
	return m, err
}

// changeMigration sends the requests that the flags ask for.
func changeMigration(c *cli.Context, m *apitypes.Migration) error {
	switch {
	case namesOldBroker(c) && !isSameOldBroker(c, m):
		return exit.Errorf(exit.Refused, "to change that migration, omit --from", "this cluster migrates from another broker: %s", oldAddress(m.OldBroker))
	case m.Back && c.Bool("finish") && !c.Bool("back"):
		return exit.Errorf(exit.Refused, "to stay at the old broker, give --back --finish; to come here after all, give --forward first",
			"the migration is on its way back to the old broker")
	}
	if question := changeQuestion(c, m); question != "" && !c.Bool("yes") && consent.CanAsk(c) && !consent.Agrees(c, question) {
		return exit.Errorf(exit.Interrupted, "", "nothing was changed")
	}
	for _, flag := range migrationChanges {
		if !c.Bool(flag) || (flag == "back" && m.Back) {
			continue
		}
		method, path := http.MethodPost, "migration/"+flag
		if flag == "cancel" {
			method, path = http.MethodDelete, "migration"
		} else if flag == "finish" && c.Bool("force") {
			path += "?force=true"
		}
		if err := api.Call(c, method, path, nil, &apitypes.Migration{}); err != nil {
			f := exit.Classify(err)
			if flag == "finish" && apitypes.KindOf(err) == apitypes.KindLinkObstacle {
				f.Hint = linkSteps + "; --finish --force leaves that link and its messages behind"
			} else if flag == "finish" && f.Code == exit.Refused && f.Hint == "" && m.Step != apitypes.StepMake {
				f.Hint = "--drain requests the drain, and --finish --force leaves behind what remains"
			}
			return f
		}
	}
	return nil
}

// changeQuestion returns the question to ask before a change that can't be undone, or "".
func changeQuestion(c *cli.Context, m *apitypes.Migration) string {
	switch {
	case slices.Contains([]string{apitypes.StepFinish, apitypes.StepDone, apitypes.StepCancel}, m.Step):
		return ""
	case c.Bool("cancel"):
		return "Messages stay where they are, even on a side without consumers.\nCancel the migration? [y/N] "
	case c.Bool("finish") && !c.Bool("back") && m.OldBroker.URI != "":
		return "This locks the migrated users or vhosts at " + ui.VisibleCell(oldAddress(m.OldBroker)) + ".\nThere is no way back afterwards.\nFinish the migration? [y/N] "
	}
	return ""
}
