package apicommands

import (
	"strconv"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// SetCommand returns the command "set".
func SetCommand() *cli.Command {
	return &cli.Command{
		Name:  "set",
		Usage: "change how many replicas or groups a running cluster has",
		Subcommands: []*cli.Command{
			{
				Name: "copies", Usage: "keep each queue on N brokers", ArgsUsage: "N",
				Description: `Three copies survive the loss of one broker, and five copies survive the loss of
two. Clients keep working while copies are added or removed. The command ends when
the change is complete. Interrupting the command does not stop the change.

Examples:
   mirrormq set copies 5`,
				Flags: api.SlowFlags(changeTime),
				Action: func(c *cli.Context) error {
					return set(c, "copies", func(s *apitypes.ClusterSettings, n int) { s.Replicas = n })
				},
			},
			{
				Name: "groups", Usage: "spread queues over N groups", ArgsUsage: "N",
				Description: `The command ends when the added groups exist. Queues move to them when their load
calls for it. The number of groups can only grow. After this
command, brokers that join add no groups.

Examples:
   mirrormq set groups 6`,
				Flags: api.SlowFlags(changeTime),
				Action: func(c *cli.Context) error {
					return set(c, "groups", func(s *apitypes.ClusterSettings, n int) { s.Groups = n })
				},
			},
		},
	}
}

func set(c *cli.Context, things string, put func(*apitypes.ClusterSettings, int)) error {
	args, err := cmdline.Positional(c, "a number")
	if err != nil {
		return err
	}
	n, err := strconv.Atoi(args[0])
	if err != nil || n < 1 {
		return exit.Usagef("%q: a number of 1 or higher is required", args[0])
	}
	var wanted apitypes.ClusterSettings
	put(&wanted, n)
	o := clusterChange{
		path: "settings", body: wanted, what: "the cluster gets " + args[0] + " " + things,
		left: func(v *apitypes.Cluster) (string, error) { return leftToSet(v, wanted) },
	}
	v, err := o.do(c)
	if err != nil {
		return err
	}
	if wanted.Groups > 0 {
		wanted.Groups = max(n, len(v.Groups)-1) // Another command may have added more groups in the meantime.
		return ui.Report(c, wanted, "there are %s", ui.Plural(wanted.Groups, "queue group"))
	}
	return ui.Report(c, wanted, "each queue group is on %s", ui.Plural(n, "broker"))
}

// leftToSet describes what must still happen before the cluster has the requested replicas and
// groups.
func leftToSet(v *apitypes.Cluster, wanted apitypes.ClusterSettings) (string, error) {
	if wanted.Replicas > 0 && v.Replicas > 0 && v.Replicas != wanted.Replicas {
		return "", exit.Errorf(exit.Refused, "", "the number of replicas is set to %d, not %d: %w", v.Replicas, wanted.Replicas, errOvertaken)
	}
	if moves := rebalancingLeft(v); moves != "" {
		return moves, nil
	}
	active := len(brokersWhere(v, func(b *apitypes.Broker) bool { return b.State != "draining" }))
	for i := range v.Groups {
		switch g := &v.Groups[i]; {
		case g.Leader == "":
			return "group " + strconv.Itoa(int(g.ID)) + " has no leader yet", nil
		case g.Kind != "queues" || wanted.Replicas == 0 || len(g.Members) == wanted.Replicas:
		case active < v.Replicas:
			return "", exit.Errorf(exit.Refused, "the replicas are made when a broker joins, or after mirrormq drain BROKER --undo",
				"the cluster has only %s for %d replicas", ui.Plural(active, "active broker"), v.Replicas)
		default:
			return "group " + strconv.Itoa(int(g.ID)) + " has " + strconv.Itoa(len(g.Members)) + " replicas: not enough brokers are up", nil
		}
	}
	return "", nil
}
