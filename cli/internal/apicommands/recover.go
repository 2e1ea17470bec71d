package apicommands

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// RecoverGroups is the action of the command "recover" on a running cluster.
func RecoverGroups(c *cli.Context) error {
	request := apitypes.RecoverRequest{DryRun: true, Force: c.Bool("force")}
	outlook, err := requestRecovery(c, request)
	if exit.HasCode(err, exit.Connect) {
		return exit.Errorf(exit.Connect, "name a running broker with --url; if most brokers are lost, name a stopped one's directory with --data", "%w", err)
	}
	if err != nil {
		return err
	}
	sayRecovery(c, outlook)
	needsForce := outlook.Objection != "" && !request.Force
	if c.Bool("dry-run") {
		if needsForce {
			ui.Say(c, "To go on without that, make sure that the lost brokers are switched off. The recovery then needs --force.")
		}
		return ui.Report(c, outlook, "nothing was changed")
	}
	if needsForce {
		return exit.Errorf(exit.Refused, "to go on without that, make sure that the lost brokers are switched off, and add --force",
			"nothing was changed: %s", outlook.Objection)
	}
	if err := requireConsent(c, "This can't be undone. Recover? [y/N] "); err != nil {
		return err
	}
	request.DryRun, request.Brokers = false, outlook.GivenUp
	outcome, err := requestRecovery(c, request)
	if err != nil {
		return err
	}
	return ui.Report(c, outcome, "the groups serve again, and get their replicas back; mirrormq status shows the progress")
}

func requestRecovery(c *cli.Context, request apitypes.RecoverRequest) (r *apitypes.Recovery, err error) {
	err = api.With(c, func(ctx context.Context, a *api.Client) error {
		a = a.AsLocalOperator(ctx)
		defer a.Close()
		return a.Do(ctx, http.MethodPost, "cluster/recover", request, &r)
	})
	return r, err
}

// sayRecovery shows what may be missing after a recovery.
func sayRecovery(c *cli.Context, r *apitypes.Recovery) {
	for _, g := range r.Groups {
		switch {
		case !g.HasReplica:
			ui.Say(c, "No running broker has a replica of group %d. It goes on at %s, and ALL its messages are lost:", g.ID, g.Broker)
		case g.LastApplied.IsZero():
			ui.Say(c, "Group %d goes on from %s. Messages that have not reached it will be missing from:", g.ID, g.Broker)
		default:
			ui.Say(c, "Group %d goes on from %s, which is complete up to %s. Later messages may be missing from:",
				g.ID, g.Broker, g.LastApplied.Local().Format(time.DateTime+" MST"))
		}
		for _, queue := range g.Queues {
			ui.Say(c, "  %s", ui.VisibleCell(queue))
		}
		if len(g.Queues) == 0 {
			ui.Say(c, "  (it has no queues)")
		}
		if g.Replicas == 1 {
			ui.Say(c, "No other broker gets a replica of group %d, so it confirms messages on ONE disk.", g.ID)
		} else {
			ui.Say(c, "Its consumers go on at once. Its publishers wait until enough of its %d replicas have caught up.", g.Replicas)
		}
	}
	ui.Say(c, "Acknowledged messages may come again, and the offsets of these groups' streams jump. The other groups keep working.")
	if len(r.GivenUp) > 0 {
		ui.Say(c, "The old data of %s can never be used again. Each of them rejoins with an empty data directory.", strings.Join(r.GivenUp, ", "))
		ui.Say(c, "Their old processes must be switched off, and stay off until this command has ended. "+
			"If they run on behind a network partition, they confirm messages that this cluster never gets. "+
			"So keep their old directories. To save such messages, "+
			`see "A broker or its cluster has lost entries" under "Troubleshooting" in the manual.`)
	}
	if r.Objection != "" {
		ui.Say(c, "To lose less: %s.", r.Objection)
	}
}
