package apicommands

import (
	"context"
	"net/http"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// ReplaceCommand returns the command "replace".
func ReplaceCommand() *cli.Command {
	return &cli.Command{
		Name:      "replace",
		Usage:     "let a broker that has lost its data rejoin its cluster",
		ArgsUsage: "BROKER",
		Description: `A broker that comes back with an empty data directory is kept out, because it has
forgotten its votes and the messages it confirmed. This command removes the broker's
old id from all groups and adds the broker as a new member. The broker gets all data
from the others and then votes again. The other running brokers must form a majority.
Data that only this broker had is lost.

First make sure that the data is really gone, and not just on an unmounted disk.
Then start the broker with its name and an empty --data directory. --url can name
any other broker of the cluster. On that broker's machine, you need no password if
you can read its data directory: /var/lib/mirrormq, or MIRRORMQ_DATA.

Examples:
   mirrormq replace b3 --url 10.0.0.7`,
		Flags:  api.SlowFlags(30 * time.Second), // The API responds within 20 seconds.
		Action: nameAction("a broker's name", replace),
	}
}

func replace(ctx context.Context, c *cli.Context, a *api.Client, name string) error {
	a = a.AsLocalOperator(ctx)
	defer a.Close()
	request := apitypes.Member{Broker: name}
	if err := a.Do(ctx, http.MethodPost, "cluster/replace", request, &request); err != nil {
		return exit.IfNotFound(err, "see mirrormq status for the list of brokers; a broker can't replace itself", "there is no other broker %q", name)
	}
	return ui.Report(c, request, "%s is a member again, and gets its data from the others; mirrormq status shows the progress", name)
}
