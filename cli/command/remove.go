package command

import (
	"errors"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/internal/httpapi"
)

func removeCommand() *cli.Command {
	return &cli.Command{
		Name:      "remove",
		Usage:     "remove a running or dead broker from the cluster for good",
		ArgsUsage: "BROKER",
		Description: `The other brokers take over the groups that BROKER leads and its copies of the
queues. BROKER then leaves the cluster and exits, and its data can no longer be
used. To come back, it must join with an empty data directory. Interrupting the
command does not stop the removal.

--api must name another broker. An unreachable broker can be removed too, unless
queues would be lost with it; the error then lists them. Exclusive and other
in-memory queues are lost with their broker.

Examples:
   mirrormq remove b3
   mirrormq remove b3 --api http://admin:secret@10.0.0.7:15672`,
		Flags: patient(apiFlags(), changeTime),
		Action: func(c *cli.Context) error {
			args, err := positional(c, "a broker's name")
			if err != nil {
				return err
			}
			return remove(c, args[0])
		},
	}
}

func remove(c *cli.Context, name string) error {
	request := httpapi.Member{Broker: name}
	o := clusterChange{
		order: "remove", body: request, what: name + " leaves", undo: "mirrormq drain " + shellWord(name) + " --undo",
		left:   func(v *httpapi.Cluster) (string, error) { return leftToRemove(v, name) },
		leaves: name,
	}
	_, err := o.do(c)
	if errors.Is(err, errLeaves) {
		return fail(exitRefused, classify(err).hint, "%w", err)
	}
	if err != nil {
		return noSuchBroker(name, err)
	}
	return report(c, request, "%s is no member of the cluster any more; once it has ended, its data directory can be deleted", name)
}

// leftToRemove describes what must still happen before a broker is removed.
func leftToRemove(v *httpapi.Cluster, name string) (string, error) {
	b := brokerNamed(v, name)
	switch {
	case b == nil:
		return "", nil
	case !b.Leaves:
		return "", fail(exitRefused, "", "%s stays a member: %w", name, errOvertaken)
	}
	if left := leftOn(v, b); left != "" {
		return left, nil
	}
	if b.Copies > 0 {
		return name + " has " + plural(b.Copies, "queue group") + " that no other broker can take: not enough of them are up", nil
	}
	return name + " leaves", nil
}
