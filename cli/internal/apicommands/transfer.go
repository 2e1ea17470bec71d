package apicommands

import (
	"context"
	"net/http"
	"strconv"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// TransferCommand returns the command "transfer".
func TransferCommand() *cli.Command {
	return &cli.Command{
		Name:      "transfer",
		Usage:     "make another broker the leader of a queue group",
		ArgsUsage: "GROUP BROKER",
		Description: `--url can name any broker of the cluster. GROUP is a number from mirrormq status.
BROKER leads the group until it stops or is lost. Publishers and consumers notice a
pause of a few milliseconds.

Examples:
   mirrormq transfer 1 b3
   mirrormq transfer 0 b1 --url admin:secret@10.0.0.7`,
		Flags: api.Flags(),
		Action: func(c *cli.Context) error {
			args, err := cmdline.Positional(c, "a group's number", "a broker's name")
			if err != nil {
				return err
			}
			group, err := strconv.ParseUint(args[0], 10, 32)
			if err != nil {
				return exit.Usagef("%q is not a group number; see mirrormq status", args[0])
			}
			return api.With(c, func(ctx context.Context, a *api.Client) error { return transfer(ctx, c, a, uint32(group), args[1]) })
		},
	}
}

func transfer(ctx context.Context, c *cli.Context, a *api.Client, group uint32, to string) error {
	request := struct {
		Group uint32 `json:"group"`
		To    string `json:"to"`
	}{group, to}
	var answer apitypes.Transferred
	if err := a.Do(ctx, http.MethodPost, "cluster/transfer", request, &answer); err != nil {
		return exit.IfNotFound(err, "see mirrormq status for the list of groups", "there is no group %d", group)
	}
	return ui.Report(c, answer, "%s leads group %d", answer.Leader, answer.Group)
}
