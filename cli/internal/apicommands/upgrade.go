package apicommands

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/consent"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// holdPath is the parameter that holds the format level. Release 0.7.0 serves this path too.
const holdPath = "global-parameters/" + parameters.HeldFormatLevel

// levelPoll is the pause between two looks at a format level that is about to rise.
const levelPoll = 100 * time.Millisecond

// UpgradeCommand returns the command "upgrade".
func UpgradeCommand() *cli.Command {
	return &cli.Command{
		Name:  "upgrade",
		Usage: "keep the way back to the former release open, or close it",
		Description: `Once all brokers run a new release, the format level rises, and the former release
can't open the data. Hold the level before an upgrade to try the new release first.
mirrormq status shows the hold, and the features that wait for the level.

Examples:
   mirrormq upgrade hold
   mirrormq upgrade finish`,
		Subcommands: []*cli.Command{holdCommand(), finishCommand()},
	}
}

func holdCommand() *cli.Command {
	return &cli.Command{
		Name:  "hold",
		Usage: "keep the format level, so that the next upgrade can be rolled back",
		Description: `Run it while a broker still has the former release, from 0.7.0 on. The cluster
stores the hold, so it outlasts restarts and a rollback.

Examples:
   mirrormq upgrade hold
   mirrormq upgrade hold --url admin:secret@10.0.0.7`,
		Flags: api.Flags(),
		Action: func(c *cli.Context) error {
			if _, err := cmdline.Positional(c); err != nil {
				return err
			}
			return api.With(c, func(ctx context.Context, a *api.Client) error { return holdLevel(ctx, c, a) })
		},
	}
}

func finishCommand() *cli.Command {
	return &cli.Command{
		Name:  "finish",
		Usage: "end the hold, so that the format level rises",
		Description: `The level rises once all brokers and standbys run this release. That can't be undone.

Examples:
   mirrormq upgrade finish
   mirrormq upgrade finish --url admin:secret@10.0.0.7 --yes`,
		Flags: api.Flags(&cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Usage: "don't ask for confirmation"}),
		Action: func(c *cli.Context) error {
			if _, err := cmdline.Positional(c); err != nil {
				return err
			}
			if !c.Bool("yes") && consent.CanAsk(c) && !consent.Agrees(c, "The former release can then no longer open the data. Finish the upgrade? [y/N] ") {
				return exit.Errorf(exit.Interrupted, "", "nothing was changed")
			}
			return api.With(c, func(ctx context.Context, a *api.Client) error { return finishUpgrade(ctx, c, a) })
		},
	}
}

// levelResult is the result of both subcommands.
type levelResult struct {
	FormatLevel uint64 `json:"format_level"`
	Held        bool   `json:"held"`
}

func holdLevel(ctx context.Context, c *cli.Context, a *api.Client) error {
	var before, after apitypes.Cluster
	if err := a.Get(ctx, "cluster", &before); err != nil {
		return err
	}
	level := max(before.FormatLevel, topology.LowestLevel) // The first upgraded broker raises the level that far.
	if err := a.Do(ctx, http.MethodPut, holdPath, map[string]uint64{"value": level}, nil); err != nil {
		return err
	}
	if err := a.Get(ctx, "cluster", &after); err != nil {
		return err
	}
	if after.FormatLevel > level {
		return exit.Errorf(exit.Refused, "run the command again to hold that level", "the format level has just risen to %d", after.FormatLevel)
	}
	if level >= topology.FormatLevel {
		ui.Say(c, "warning: the level has risen to %d already, so this hold opens no way back to a release of a lower level", level)
	}
	return ui.Report(c, levelResult{level, true}, "the format level is held at %d, until mirrormq upgrade finish", level)
}

func finishUpgrade(ctx context.Context, c *cli.Context, a *api.Client) error {
	if err := a.Do(ctx, http.MethodDelete, holdPath, nil, nil); err != nil && !exit.IsNotFound(err) {
		return err
	}
	for {
		var v apitypes.Cluster
		if err := a.Get(ctx, "cluster", &v); err != nil {
			return err
		}
		result := levelResult{FormatLevel: v.FormatLevel}
		switch {
		case v.Upgrade == nil:
			return ui.Report(c, result, "the format level is %d, and is not held", v.FormatLevel)
		case len(v.Upgrade.Brokers) > 0:
			return ui.Report(c, result, "the hold has ended; the format level rises once this release runs on %s", strings.Join(v.Upgrade.Brokers, ", "))
		}
		_ = base.Sleep(ctx, levelPoll) // If the context has ended, the next request fails.
	}
}

// printUpgrade adds the lines of the status that say why the format level doesn't rise, and what waits for it.
func printUpgrade(p *ui.Lines, v *apitypes.Cluster) {
	u := v.Upgrade
	if u == nil {
		return
	}
	switch {
	case u.Held && len(u.Features) == 0:
		p.Line("Upgrade      the level is held for the next upgrade; to end that: mirrormq upgrade finish")
	case u.Held:
		p.Line("Upgrade      the level is held, so that you can go back; to end that: mirrormq upgrade finish")
	}
	if len(u.Brokers) > 0 {
		p.Line("Upgrade      the level can't rise until this release runs on %s", strings.Join(u.Brokers, ", "))
	}
	label := "Level brings"
	for _, feature := range u.Features {
		p.Line("%-12s %s", label, feature)
		label = ""
	}
}
