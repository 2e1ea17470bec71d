package apicommands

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

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/consent"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/files"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// importTimeout is the default timeout of an import. It is longer than the broker's own timeout.
const importTimeout = time.Minute

// DefinitionsCommand returns the command "definitions".
func DefinitionsCommand() *cli.Command {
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
			Flags:  api.Flags(vhost("export only `VHOST`; the output has neither the vhost's name nor users")),
			Action: exportDefinitions,
		}, {
			Name: "import", Usage: "create the definitions listed in a MirrorMQ or RabbitMQ file", ArgsUsage: "FILE",
			Description: `Imports everything or nothing. On failure, the error names the definition at fault.
Use - for standard input. It deletes no object. Existing queues, exchanges and
bindings stay unchanged, and are reported if the file defines them differently. The
import overwrites existing users, permissions, policies, limits and parameters. If
that discards messages or widens rights, the command says so first, and asks.

With --skip-unsupported, the import leaves out and lists what MirrorMQ does not
support, such as the queue and exchange types of plugins. A malformed definition
still fails the whole import.

Examples:
   mirrormq definitions import rabbitmq.json
   mirrormq definitions import --skip-unsupported rabbitmq.json
   mirrormq definitions import --vhost test shop.json`,
			Flags: api.SlowFlags(importTimeout,
				vhost("put all queues, exchanges, bindings, policies and parameters of the file into `VHOST`"),
				&cli.BoolFlag{Name: "skip-other-vhosts", Usage: "with --vhost: leave out the objects that name another vhost"},
				consent.YesFlag(),
				&cli.BoolFlag{Name: "skip-unsupported", Usage: "leave out what MirrorMQ does not support, and import the rest"},
			),
			Action: cmdline.WithArgument("a file, or - for standard input", importDefinitions),
		}},
	}
}

func definitionsPath(c *cli.Context) string {
	if vhost := c.String("vhost"); vhost != "" {
		return "definitions/" + url.PathEscape(vhost)
	}
	return "definitions"
}

// withoutVhost rewords a not-found error so that it names the missing vhost.
func withoutVhost(c *cli.Context, err error) error {
	if vhost := c.String("vhost"); vhost != "" && exit.IsNotFound(err) {
		return exit.Errorf(exit.NotFound, "see mirrormq vhost list, or create it: "+ui.CommandLine("vhost add", "", []string{vhost}), "there is no vhost %q", vhost)
	}
	return err
}

func exportDefinitions(c *cli.Context) error {
	if c.NArg() > 1 {
		return exit.Usagef("export takes one file at most; unexpected argument %q", c.Args().Get(1))
	}
	return api.With(c, func(ctx context.Context, a *api.Client) error {
		var raw json.RawMessage
		if err := a.Get(ctx, definitionsPath(c), &raw); err != nil {
			return withoutVhost(c, err)
		}
		path := c.Args().First()
		if path == "" || path == "-" {
			return ui.PrintJSON(c.App.Writer, raw)
		}
		if err := files.WriteAtomically(path, func(file io.Writer) error { return ui.PrintJSON(file, raw) }); err != nil {
			return err
		}
		ui.Say(c, "%s is written", path)
		return nil
	})
}

func importDefinitions(c *cli.Context, source string) error {
	if c.Bool("skip-other-vhosts") && c.String("vhost") == "" {
		return exit.Usagef("--skip-other-vhosts needs --vhost")
	}
	text, err := files.ReadInput(c, source, io.ReadAll)
	if err != nil {
		return err
	}
	path := definitionsPath(c) + "?report=true"
	if c.Bool("skip-unsupported") {
		path += "&skip-unsupported=true"
	}
	if c.Bool("skip-other-vhosts") {
		path += "&skip-other-vhosts=true"
	}
	if err := consent.Before(c, http.MethodPost, path, text); err != nil {
		return err
	}
	var done apitypes.Imported
	err = api.With(c, func(ctx context.Context, a *api.Client) error {
		return a.DoRaw(ctx, http.MethodPost, path, bytes.NewReader(text), &done)
	})
	if f, is := errors.AsType[*exit.Error](err); is && f.Code == exit.Usage {
		return exit.Errorf(exit.Usage, "nothing in the file was applied", "%s: %w", source, f.Err)
	}
	if err != nil {
		return withoutVhost(c, err)
	}
	if c.Bool("json") {
		return ui.PrintJSON(c.App.Writer, done)
	}
	for _, passed := range done.Passed {
		ui.Say(c, "passed over: %s", passed)
	}
	for _, section := range done.IgnoredSections {
		ui.Say(c, "passed over: the section %q", section)
	}
	for _, vhost := range done.SkippedVhosts {
		ui.Say(c, "passed over: the vhost %q", vhost)
	}
	if done.Made+done.Kept+len(done.Passed)+len(done.LeftOut) == 0 {
		ui.Say(c, "warning: the import found no definitions in %s", source)
	}
	for _, one := range done.LeftOut {
		ui.Say(c, "left out: %s", one)
	}
	for _, warning := range done.Warnings {
		ui.Say(c, "%s", warning)
	}
	ui.Say(c, "made or changed %s; %s were there already", ui.Plural(done.Made, "definition"), ui.Thousands(done.Kept))
	return nil
}
