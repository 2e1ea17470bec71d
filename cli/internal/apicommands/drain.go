package apicommands

import (
	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// DrainCommand returns the command "drain".
func DrainCommand() *cli.Command {
	return &cli.Command{
		Name:      "drain",
		Usage:     "move all work off a broker, so that you can stop it",
		ArgsUsage: "BROKER",
		Description: `The other brokers take over the groups that BROKER leads. If there are enough
brokers, they also take over its copies of the queues. Clients keep working. The
command ends when the broker may be stopped. Interrupting the command does not stop
the drain. The broker stays a member, even across restarts, and gets its share back
with --undo.

Drained brokers count as stopped. If the remaining brokers would not form a
majority, the command waits and says so.

Exclusive and other in-memory queues stay on their broker.

Examples:
   mirrormq drain b3
   mirrormq drain b3 --undo`,
		Flags: api.SlowFlags(changeTime, &cli.BoolFlag{Name: "undo", Usage: "give the broker its share again"}),
		Action: cmdline.WithArgument("a broker's name", func(c *cli.Context, name string) error {
			if c.Bool("undo") {
				return undrain(c, name)
			}
			return drain(c, name)
		}),
	}
}

func drain(c *cli.Context, name string) error {
	o := clusterChange{
		path: "drain", body: apitypes.Member{Broker: name}, what: name + " is being drained", undo: "mirrormq drain " + ui.ShellWord(name) + " --undo",
		left: func(v *apitypes.Cluster) (string, error) { return leftToDrain(v, name) },
	}
	v, err := o.do(c)
	if err != nil {
		return noSuchBroker(name, err)
	}
	b := brokerNamed(v, name)
	if b.Replicas > 0 {
		return ui.Report(c, b, "%s may be stopped: it leads nothing. It keeps its replicas of %s, since no other broker can take them",
			name, ui.Plural(b.Replicas, "queue group"))
	}
	return ui.Report(c, b, "%s may be stopped: it leads nothing, and has no replica of a queue", name)
}

// leftToDrain describes what must still happen before a broker may be stopped.
func leftToDrain(v *apitypes.Cluster, name string) (string, error) {
	b := brokerNamed(v, name)
	switch {
	case b == nil:
		return "", exit.Errorf(exit.Failure, "", "%s has been removed from the cluster", name)
	case b.State != "draining":
		return "", exit.Errorf(exit.Refused, "", "%s is %s again: %w", name, b.State, errOvertaken)
	case b.Leaves:
		return "", exit.Errorf(exit.Failure, "", "%s is being removed from the cluster", name)
	case isDrained(v, b):
		return "", nil
	}
	if left := leftOn(v, b); left != "" {
		return left, nil
	}
	for i := range v.Groups {
		if g := &v.Groups[i]; v.RebalancesLeft == 0 && len(g.Members) == 2 && (g.Members[0] == name || g.Members[1] == name) {
			return "", exit.Errorf(exit.Refused, "let another broker join first: mirrormq serve --join",
				"%s leads nothing any more, but can't be stopped: group %d has two replicas, and needs both to confirm messages", name, g.ID)
		}
	}
	if other := drainedToo(v, b); other != "" {
		return name + " can't be stopped while " + other + " is drained", nil
	}
	return "without " + name + ", too few of the other brokers would be up to date", nil
}

func undrain(c *cli.Context, name string) error {
	o := clusterChange{path: "undrain", body: apitypes.Member{Broker: name}, what: name + " gets its share", left: func(*apitypes.Cluster) (string, error) { return "", nil }}
	v, err := o.do(c)
	if err != nil {
		return noSuchBroker(name, err)
	}
	return ui.Report(c, brokerNamed(v, name), "%s gets its share again; mirrormq status shows the progress", name)
}
