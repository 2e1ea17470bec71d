package apicommands

import (
	"errors"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// RemoveCommand returns the command "remove".
func RemoveCommand() *cli.Command {
	return &cli.Command{
		Name:      "remove",
		Usage:     "permanently remove a running or dead broker from the cluster",
		ArgsUsage: "BROKER",
		Description: `The other brokers take over the groups that BROKER leads and its copies of the
queues. BROKER then leaves the cluster and exits, and its data can no longer be
used. To come back, it must join with an empty data directory. Interrupting the
command does not stop the removal.

--url must name another broker. An unreachable broker can be removed too, unless
queues would be lost with it; the error then lists those queues. Exclusive and
other in-memory queues are lost with their broker.

Examples:
   mirrormq remove b3
   mirrormq remove b3 --url admin:secret@10.0.0.7`,
		Flags:  api.SlowFlags(changeTime),
		Action: cmdline.WithArgument("a broker's name", remove),
	}
}

func remove(c *cli.Context, name string) error {
	request := apitypes.Member{Broker: name}
	o := clusterChange{
		path: "remove", body: request, what: name + " leaves", undo: "mirrormq drain " + ui.ShellWord(name) + " --undo",
		left:   func(v *apitypes.Cluster) (string, error) { return leftToRemove(v, name) },
		leaves: name,
	}
	_, err := o.do(c)
	if errors.Is(err, errLeaves) {
		return exit.Errorf(exit.Refused, exit.Classify(err).Hint, "%w", err)
	}
	if err != nil {
		return noSuchBroker(name, err)
	}
	return ui.Report(c, request, "%s is no longer a member of the cluster; once it has exited, its data directory can be deleted", name)
}

// leftToRemove describes what must still happen before a broker is removed.
func leftToRemove(v *apitypes.Cluster, name string) (string, error) {
	b := brokerNamed(v, name)
	switch {
	case b == nil:
		return "", nil
	case !b.Leaves:
		return "", exit.Errorf(exit.Refused, "", "%s stays a member: %w", name, errOvertaken)
	}
	if err := checkSwitchMajorities(v); err != nil {
		return "", exit.Errorf(exit.Refused, "", "%s can't be removed: %w", name, err)
	}
	if left := leftOn(v, b); left != "" {
		return left, nil
	}
	if b.Replicas > 0 {
		return name + " has " + ui.Plural(b.Replicas, "queue group") + " that no other broker can take: not enough of them are up", nil
	}
	return name + " leaves", nil
}
