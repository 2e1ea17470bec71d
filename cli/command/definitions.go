package command

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/internal/httpapi"
)

// importTimeout is the default timeout of an import. It is longer than the broker's own timeout.
const importTimeout = time.Minute

func definitionsCommand() *cli.Command {
	vhost := func(usage string) cli.Flag { return &cli.StringFlag{Name: "vhost", Usage: usage} }
	return &cli.Command{
		Name:  "definitions",
		Usage: "export and import vhosts, users, queues and policies",
		Subcommands: []*cli.Command{{
			Name: "export", Usage: "write all definitions in RabbitMQ's format", ArgsUsage: "[FILE]",
			Description: `Without FILE, or with -, writes to standard output. Definitions contain no messages;
use mirrormq backup for those. They do contain password hashes, so keep them safe.

Examples:
   mirrormq definitions export cluster.json
   mirrormq definitions export --vhost shop | jq .queues`,
			Flags:  apiFlags(vhost("export only `VHOST`, without its name and without users")),
			Action: exportDefinitions,
		}, {
			Name: "import", Usage: "create the definitions in a file from MirrorMQ or RabbitMQ", ArgsUsage: "FILE",
			Description: `Imports everything or nothing. On failure, the error names the definition at fault.
Use - for standard input. Nothing is deleted. Existing queues, exchanges and
bindings stay unchanged, and are reported if the file defines them differently. The
file overwrites existing users, permissions, policies, limits and parameters.

Examples:
   mirrormq definitions import rabbitmq.json
   mirrormq definitions import --vhost test shop.json`,
			Flags:  patient(apiFlags(vhost("put all queues, exchanges, bindings, policies and parameters of the file into `VHOST`")), importTimeout),
			Action: importDefinitions,
		}},
	}
}

func definitionsPath(c *cli.Context) string {
	if vhost := c.String("vhost"); vhost != "" {
		return "definitions/" + url.PathEscape(vhost)
	}
	return "definitions"
}

// withoutVhost rewords a not-found error to name the missing vhost.
func withoutVhost(c *cli.Context, err error) error {
	if vhost := c.String("vhost"); vhost != "" && isMissing(err) {
		return fail(exitNotFound, "see mirrormq vhost list, or make it: mirrormq vhost add "+shellWord(vhost), "there is no vhost %q", vhost)
	}
	return err
}

func exportDefinitions(c *cli.Context) error {
	if c.NArg() > 1 {
		return usage("export takes one file at most; unexpected argument %q", c.Args().Get(1))
	}
	return withAPI(c, func(ctx context.Context, a *api) error {
		var raw json.RawMessage
		if err := a.get(ctx, definitionsPath(c), &raw); err != nil {
			return withoutVhost(c, err)
		}
		path := c.Args().First()
		if path == "" || path == "-" {
			return printJSON(c.App.Writer, raw)
		}
		if err := writeWhole(path, func(file io.Writer) error { return printJSON(file, raw) }); err != nil {
			return err
		}
		say(c, "%s is written", path)
		return nil
	})
}

func importDefinitions(c *cli.Context) error {
	args, err := positional(c, "a file, or - for standard input")
	if err != nil {
		return err
	}
	file, err := openBackup(c, args[0])
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	text, err := await(c.Context, func() ([]byte, error) { return io.ReadAll(file) })
	if err != nil {
		return err
	}
	var done httpapi.Imported
	err = withAPI(c, func(ctx context.Context, a *api) error {
		return a.exchange(ctx, http.MethodPost, definitionsPath(c)+"?report=true", bytes.NewReader(text), &done)
	})
	var f *failure
	if errors.As(err, &f) && f.code == exitUsage {
		return fail(exitUsage, "nothing of the file took effect", "%s: %w", args[0], f.err)
	}
	if err != nil {
		return withoutVhost(c, err)
	}
	if c.Bool("json") {
		return printJSON(c.App.Writer, done)
	}
	for _, passed := range done.Passed {
		say(c, "passed over: %s", passed)
	}
	for _, warning := range done.Warnings {
		say(c, "%s", warning)
	}
	say(c, "made or changed %s; %s were there already", plural(done.Made, "definition"), thousands(done.Kept))
	return nil
}
