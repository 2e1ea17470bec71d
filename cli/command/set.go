package command

import (
	"strconv"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/internal/httpapi"
)

func setCommand() *cli.Command {
	return &cli.Command{
		Name:  "set",
		Usage: "change how many copies or groups a running cluster has",
		Subcommands: []*cli.Command{
			{
				Name: "copies", Usage: "keep each queue on N brokers", ArgsUsage: "N",
				Description: `Three copies survive the loss of one broker, and five copies survive the loss of
two. Clients keep working while copies are added or removed. The command ends when
the change is complete. Interrupting the command does not stop the change.

Examples:
   mirrormq set copies 5`,
				Flags: patient(apiFlags(), changeTime),
				Action: func(c *cli.Context) error {
					return set(c, "copies", func(s *httpapi.ClusterSettings, n int) { s.Copies = n })
				},
			},
			{
				Name: "groups", Usage: "spread queues over N groups", ArgsUsage: "N",
				Description: `New queues go to the new groups too. The number of groups can only grow.

Examples:
   mirrormq set groups 6`,
				Flags: patient(apiFlags(), changeTime),
				Action: func(c *cli.Context) error {
					return set(c, "groups", func(s *httpapi.ClusterSettings, n int) { s.Groups = n })
				},
			},
		},
	}
}

func set(c *cli.Context, things string, put func(*httpapi.ClusterSettings, int)) error {
	args, err := positional(c, "a number")
	if err != nil {
		return err
	}
	n, err := strconv.Atoi(args[0])
	if err != nil || n < 1 {
		return usage("%q: a number from 1 on", args[0])
	}
	var wanted httpapi.ClusterSettings
	put(&wanted, n)
	o := clusterChange{
		order: "settings", body: wanted, what: "the cluster gets " + args[0] + " " + things,
		left: func(v *httpapi.Cluster) (string, error) { return leftToSet(v, wanted) },
	}
	v, err := o.do(c)
	if err != nil {
		return err
	}
	if wanted.Groups > 0 {
		wanted.Groups = max(n, len(v.Groups)-1) // Another command may have added more meanwhile.
		return report(c, wanted, "there are %s", plural(wanted.Groups, "queue group"))
	}
	return report(c, wanted, "each queue group is on %s", plural(n, "broker"))
}

// leftToSet describes what must still happen before the cluster has the requested copies and
// groups.
func leftToSet(v *httpapi.Cluster, wanted httpapi.ClusterSettings) (string, error) {
	if wanted.Copies > 0 && v.Copies > 0 && v.Copies != wanted.Copies {
		return "", fail(exitRefused, "", "the number of copies is set to %d, not %d: %w", v.Copies, wanted.Copies, errOvertaken)
	}
	if moves := movesLeft(v); moves != "" {
		return moves, nil
	}
	active := len(brokersWhere(v, func(b *httpapi.Broker) bool { return b.State != "draining" }))
	for i := range v.Groups {
		switch g := &v.Groups[i]; {
		case g.Leader == "":
			return "group " + strconv.Itoa(int(g.ID)) + " has no leader yet", nil
		case g.Kind != "queues" || wanted.Copies == 0 || len(g.Members) == wanted.Copies:
		case active < v.Copies:
			return "", fail(exitRefused, "the copies are made when a broker joins, or after mirrormq drain BROKER --undo",
				"the cluster has only %s for %d copies", plural(active, "active broker"), v.Copies)
		default:
			return "group " + strconv.Itoa(int(g.ID)) + " has " + strconv.Itoa(len(g.Members)) + " copies: not enough brokers are up", nil
		}
	}
	return "", nil
}
