package serve

import (
	"net/http"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func clusterOpenCommand() *cli.Command {
	return &cli.Command{
		Name:  "open",
		Usage: "allow other brokers to join a standalone broker",
		Description: `The broker keeps running with all its data, and its clients notice nothing. It
listens for other brokers at --backbone. It stores that address and the secret in
its data directory, so its start command stays the same. Then run on another machine:

   mirrormq serve --join HOST:PORT --cluster-secret-file FILE

Once two more brokers have joined, each queue has three copies. The secret is sent
over the HTTP API, so run this command on the broker's machine or use HTTPS.

Examples:
   openssl rand -hex 32 > secret
   mirrormq cluster open --backbone 10.0.0.7:6222 --cluster-secret-file secret`,
		Flags: api.Flags(
			&cli.StringFlag{Name: "backbone", Usage: "`ADDRESS` at which the others reach this broker: HOST:PORT"},
			&cli.StringFlag{Name: "cluster-secret-file", Usage: "read the secret that the brokers share from `PATH`"},
			&cli.IntFlag{Name: "copies", Usage: "keep each queue on `N` brokers, once enough have joined", DefaultText: "3"},
			&cli.IntFlag{Name: "groups", Usage: "spread queues over `N` groups", DefaultText: "one for each broker, and at least 3"},
		),
		Action: openCluster,
	}
}

func openCluster(c *cli.Context) error {
	if c.String("backbone") == "" || c.String("cluster-secret-file") == "" {
		return exit.Usagef("needs --backbone HOST:PORT and --cluster-secret-file PATH")
	}
	secret, err := clusterSecret(c)
	if err != nil {
		return err
	}
	o := apitypes.Opening{Backbone: c.String("backbone"), Secret: secret, Replicas: c.Int("copies"), Groups: c.Int("groups")}
	var opened apitypes.Opening
	if err := api.Call(c, http.MethodPost, "cluster/open", o, &opened); err != nil {
		return err
	}
	return ui.Report(c, opened, "others can join: mirrormq serve --join %s --cluster-secret-file %s", opened.Backbone, ui.ShellWord(c.String("cluster-secret-file")))
}
