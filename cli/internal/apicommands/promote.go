package apicommands

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/consent"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// promotePoll is how often the command asks whether the promoted broker serves clients.
const promotePoll = 100 * time.Millisecond

// abandonTimeoutHint follows a timeout of --abandon-site. The standby gives up when the request ends, and ends the
// active site's halt, which otherwise expires. But it may have finished just then, or may not see the request end.
const abandonTimeoutHint = "if it is still a standby, the active site's groups that have a majority resume confirming within 30s. " +
	"It may also have been promoted, so check with mirrormq status before you try again with a longer --timeout"

// PromoteCommand returns the command "promote".
func PromoteCommand() *cli.Command {
	return &cli.Command{
		Name:  "promote",
		Usage: "let a standby take over after the loss of the active site",
		Description: `--url must name a standby. The command shows the time up to which it is complete,
also for each group, asks, and waits until it serves clients. The site's other
standbys then join it. This can't be undone. While both sites work, use
mirrormq standby switch instead, which loses nothing.

The standby keeps every message that has reached it. Messages that were confirmed
later are missing, and those that were acknowledged after the first time shown come
again. Shovels and federation stay stopped.

With --abandon-site, the active site's reachable brokers first stop confirming and
send their last messages. They then stop for good.

Examples:
   mirrormq promote --url admin:secret@standby1 --dry-run
   mirrormq promote --url admin:secret@standby1`,
		Flags: api.SlowFlags(10*time.Minute,
			&cli.BoolFlag{Name: "dry-run", Usage: "only show what would be missing"},
			&cli.BoolFlag{Name: "force", Usage: "promote although another standby can't be reached"},
			&cli.BoolFlag{Name: "abandon-site", Usage: "promote although the active site runs, if one of its groups has lacked its majority for 30s"},
			&cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Usage: "don't ask for confirmation"}),
		Action: promote,
	}
}

func promote(c *cli.Context) error {
	var standby *api.Client // All further requests must go to the broker that was shown.
	var t apitypes.Takeover
	request := apitypes.PromoteRequest{DryRun: true, Force: c.Bool("force"), AbandonSite: c.Bool("abandon-site")}
	timeout := api.DefaultTimeout
	if c.Bool("dry-run") && c.IsSet("timeout") { // This is the only request.
		timeout = c.Duration("timeout")
	}
	err := api.WithTimeout(c, timeout, func(ctx context.Context, a *api.Client) error {
		standby = a
		return a.Do(ctx, http.MethodPost, "cluster/promote", request, &t)
	})
	if err != nil {
		return err
	}
	outlook := fmt.Sprintf("%s is complete up to %s, %s ago. Later acks will be missing, and the later messages that have not reached it",
		t.Broker, exactTime(t.CompleteUpTo), ago(t.At, t.CompleteUpTo))
	if c.Bool("dry-run") {
		defer sayGroups(c, &t)
		return ui.Report(c, t, "%s", outlook)
	}
	ui.Say(c, "%s", outlook)
	sayGroups(c, &t)
	if err := requireConsent(c, "If the active site still runs, both sites will serve clients until they reach each other.\nPromote "+t.Broker+"? [y/N] "); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	request.DryRun = false
	if err := standby.Do(ctx, http.MethodPost, "cluster/promote", request, &t); err != nil {
		if request.AbandonSite && exit.HasCode(err, exit.Timeout) {
			return exit.Errorf(exit.Timeout, abandonTimeoutHint, "%s has not reported its promotion within %v", t.Broker, c.Duration("timeout"))
		}
		return err
	}
	for !servesClients(ctx, standby) {
		if err := base.Sleep(ctx, promotePoll); err != nil {
			return fmt.Errorf("%s is promoted, but serves no clients yet: see its log: %w", t.Broker, err)
		}
	}
	return ui.Report(c, t, "%s serves clients now, with all that was confirmed before %s. Once the former site is down for sure, run mirrormq standby start-links",
		t.Broker, exactTime(t.CompleteUpTo))
}

// sayGroups shows how far each group is complete.
func sayGroups(c *cli.Context, t *apitypes.Takeover) {
	for _, g := range t.Groups {
		content := "its messages"
		if g.ID == 0 {
			content = "the topology"
		}
		ui.Say(c, "  group %d has %s up to %s, %s ago", g.ID, content, exactTime(g.CompleteUpTo), ago(t.At, g.CompleteUpTo))
	}
}

func servesClients(ctx context.Context, a *api.Client) bool {
	return a.Get(ctx, "health/checks/ready-to-serve-clients", &json.RawMessage{}) == nil
}

// requireConsent returns an error unless the user agrees, or has given --yes.
func requireConsent(c *cli.Context, question string) error {
	switch {
	case c.Bool("yes"):
		return nil
	case !consent.CanAsk(c):
		return exit.Usagef("without a terminal, this needs --yes; nothing was changed")
	case !consent.Agrees(c, question):
		return exit.Errorf(exit.Interrupted, "", "nothing was changed")
	}
	return nil
}

func exactTime(t time.Time) string { return t.Local().Format("2006-01-02 15:04:05.000 MST") }
