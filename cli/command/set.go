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
				Name: "copies", Usage: "have each queue on so many brokers", ArgsUsage: "N",
				Description: `Three copies survive the loss of a broker, five of two. Clients go on while copies are
made or given up; the command ends when all are. If it is interrupted, the brokers go on.

Examples:
   mirrormq set copies 5`,
				Flags: patient(apiFlags(), changeTime),
				Action: func(c *cli.Context) error {
					return set(c, "copies", func(s *httpapi.ClusterSettings, n int) { s.Copies = n })
				},
			},
			{
				Name: "groups", Usage: "spread queues over so many groups", ArgsUsage: "N",
				Description: `New queues go to the new groups too. There can be more groups, not fewer.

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
		wanted.Groups = max(n, len(v.Groups)-1) // Somebody may have asked for more meanwhile.
		return report(c, wanted, "there are %s", plural(int64(wanted.Groups), "queue group"))
	}
	return report(c, wanted, "each queue group is on %s", plural(int64(n), "broker"))
}

// leftToSet is what there is to wait for until a cluster has as many copies and groups as it is to have.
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
				"the cluster has only %s for %d copies", plural(int64(active), "active broker"), v.Copies)
		default:
			return "group " + strconv.Itoa(int(g.ID)) + " has " + strconv.Itoa(len(g.Members)) + " copies: not enough brokers are up", nil
		}
	}
	return "", nil
}
