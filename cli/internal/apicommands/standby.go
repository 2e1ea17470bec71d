package apicommands

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/text/bytesize"
)

// StandbyCommand returns the command "standby".
func StandbyCommand() *cli.Command {
	return &cli.Command{
		Name:  "standby",
		Usage: "switch to the standby site, or limit the traffic to it",
		Description: `A standby site keeps a replica of everything, for the loss of the active site. Start
its brokers with mirrormq serve --standby --join. mirrormq status shows their lag.

Examples:
   mirrormq standby limit 10MiB
   mirrormq standby switch`,
		Subcommands: []*cli.Command{switchCommand(), standbyLimitCommand(), startLinksCommand()},
	}
}

func switchCommand() *cli.Command {
	return &cli.Command{
		Name:  "switch",
		Usage: "exchange the roles of the two sites, without losing a message",
		Description: `--url must name a broker of the active site. The standbys become the active site.
The active brokers then close their connections, and become standbys. Unacknowledged
deliveries come again. Exclusive and other in-memory queues end with their broker.
Interrupting the command does not stop the switch.

Examples:
   mirrormq standby switch
   mirrormq standby switch --url admin:secret@10.0.0.7 --yes`,
		Flags:  api.SlowFlags(changeTime, &cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Usage: "don't ask for confirmation"}),
		Action: switchSites,
	}
}

func switchSites(c *cli.Context) error {
	var now apitypes.Cluster
	err := api.WithTimeout(c, api.DefaultTimeout, func(ctx context.Context, a *api.Client) error { return a.Get(ctx, "cluster", &now) })
	if err != nil {
		return err
	}
	if n := len(now.Standbys); n > 0 && n < min(now.Replicas, len(now.Brokers)) && !asksStandby(&now) {
		ui.Say(c, "warning: the other site has %s, so a confirm there means at most %s, whatever the ack quorum", ui.Plural(n, "broker"), ui.Plural(n, "disk"))
	}
	if err := requireConsent(c, "All clients must reconnect to the other site.\nSwitch the sites? [y/N] "); err != nil {
		return err
	}
	former := formerSite(&now)
	left := func(v *apitypes.Cluster) (string, error) { return leftToSwitch(v, former) }
	o := clusterChange{path: "switch", body: struct{}{}, what: "the sites are switching", left: left}
	v, err := o.do(c)
	if err != nil {
		return err
	}
	active := brokersWhere(v, func(b *apitypes.Broker) bool { return !isStandby(b) })
	return ui.Report(c, v.Sites, "the active site is now %s", strings.Join(active, ", "))
}

// formerSite returns the brokers that a switch makes standbys. The switch may be under way already.
func formerSite(v *apitypes.Cluster) []string {
	return brokersWhere(v, func(b *apitypes.Broker) bool {
		return !isStandby(b) && (len(v.Switching) == 0 || slices.Contains(v.Switching, b.Name))
	})
}

// calledOff is the error of a switch after which the former site's brokers are still active.
type calledOff []string

func (active calledOff) Error() string {
	return "the switch is called off: the active site is still " + strings.Join(active, ", ")
}

func (calledOff) Unwrap() error { return errOvertaken }

// leftToSwitch also waits for the new standbys, so that the cluster is ready for the next disaster, or switch.
func leftToSwitch(v *apitypes.Cluster, former []string) (string, error) {
	if len(v.Switching) > 0 {
		return "these have yet to change their role: " + strings.Join(v.Switching, ", "), nil
	}
	stays := func(b *apitypes.Broker) bool { return !isStandby(b) && !b.Leaves && slices.Contains(former, b.Name) }
	if active := brokersWhere(v, stays); len(active) > 0 {
		return "", exit.Errorf(exit.Refused, "", "%w", calledOff(active))
	}
	if len(v.Standbys) == 0 {
		return "", exit.Errorf(exit.Refused, "", "the cluster has no standby any more: %w", errOvertaken)
	}
	for _, b := range v.Standbys {
		if !b.Running || b.CatchingUp || b.Lag == nil {
			return "the sites have switched, and " + b.Name + " has yet to catch up as a standby", nil
		}
	}
	return "", nil
}

func standbyLimitCommand() *cli.Command {
	return &cli.Command{
		Name:      "limit",
		Usage:     "limit the traffic to the standby site",
		ArgsUsage: "SIZE",
		Description: `Each active broker sends each standby at most SIZE a second, counted before the
compression. 0 removes the limit. If publishers send more for long, the standby falls
behind. They are never slowed down.

Examples:
   mirrormq standby limit 10MiB
   mirrormq standby limit 0`,
		Flags:  api.Flags(),
		Action: cmdline.WithArgument("a size for each second, such as 10MiB", limitStandbys),
	}
}

func limitStandbys(c *cli.Context, size string) error {
	rate, err := bytesize.Parse(size)
	if err != nil {
		return exit.Usagef("%w", err)
	}
	if rate != 0 && rate < apitypes.LeastStandbyRate {
		return exit.Usagef("the limit must be at least %s, or 0 for none", bytesize.Format(apitypes.LeastStandbyRate))
	}
	limit := apitypes.StandbyLimit{Rate: &rate}
	if err := api.Call(c, http.MethodPost, "cluster/standby-limit", limit, &json.RawMessage{}); err != nil {
		return err
	}
	return ui.Report(c, limit, "%s", describeStandbyRate(rate))
}

func startLinksCommand() *cli.Command {
	return &cli.Command{
		Name:  "start-links",
		Usage: "start the shovels and federation links of a promoted site",
		Description: `After mirrormq promote, all shovels, federation links, moves and a migration stay
stopped, because the former site may still run them. Make sure that it doesn't, and
correct the links that name its brokers. Then start them with this command.

Examples:
   mirrormq standby start-links`,
		Flags: api.Flags(),
		Action: func(c *cli.Context) error {
			if err := api.Call(c, http.MethodPost, "cluster/start-links", struct{}{}, &json.RawMessage{}); err != nil {
				return err
			}
			return ui.Report(c, struct{}{}, "the links are starting; mirrormq status lists those that are down")
		},
	}
}
