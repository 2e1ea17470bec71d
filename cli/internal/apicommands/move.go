package apicommands

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// MoveCommand returns the command "move".
func MoveCommand() *cli.Command {
	return &cli.Command{
		Name:  "move",
		Usage: "move a queue group to other brokers, or queues to other groups",
		Subcommands: []*cli.Command{{
			Name: "group", Usage: "move a queue group to these brokers; the first becomes its leader", ArgsUsage: "GROUP BROKER…",
			Description: `The cluster spreads groups evenly by itself. A group that you move stays on its new
brokers until you use --auto, or until one of them is drained or removed. Clients
keep working. The command ends when the group has arrived. If you interrupt the
command, the group keeps moving. mirrormq queue list --columns name,group shows each
queue's group, and mirrormq status shows each group's brokers.

Examples:
   mirrormq move group 2 b4 b5 b1
   mirrormq move group 2 --auto`,
			Flags:  api.SlowFlags(changeTime, &cli.BoolFlag{Name: "auto", Usage: "let the cluster choose the brokers again"}),
			Action: placeGroup,
		}, {
			Name: "queue", Usage: "move a queue to another group", ArgsUsage: "QUEUE GROUP",
			Description: `The queue then stays in that group, whatever its load, until you run
mirrormq move queues. Its messages are first copied, while clients keep working.
Clients then pause briefly, and go on in the new group. All brokers must be running.
To cancel the copying, move the queue to its present group.
mirrormq queue list --columns name,group shows each queue's group, and the line
"Changing" of mirrormq status counts the queues that are on their way.

Example:
   mirrormq move queue orders 3`,
			Flags:  api.SlowFlags(changeTime, &cli.StringFlag{Name: "vhost", Value: "/", Usage: "the queue's `VHOST`"}),
			Action: relocateQueue,
		}, {
			Name: "queues", Usage: "place all queues anew, by their vhosts and their load",
			Description: `The brokers measure their load. They then part busy queues, and gather the other
queues of each vhost in one group. That can undo your own moves. Use this after an
upgrade, or when a load has ended for good. The clients of a moving queue pause
briefly. All brokers must be running, without an alarm. If you interrupt the
command, the queues keep moving.

Example:
   mirrormq move queues`,
			Flags:  api.SlowFlags(changeTime),
			Action: spreadQueues,
		}},
	}
}

func placeGroup(c *cli.Context) error {
	args := c.Args().Slice()
	if len(args) == 0 {
		return exit.Usagef("needs a group's number")
	}
	n, err := strconv.ParseUint(args[0], 10, 32)
	if err != nil || n == 0 {
		return exit.Usagef("%q: a queue group's number must be 1 or higher", args[0])
	}
	brokers := args[1:]
	switch auto := c.Bool("auto"); {
	case auto && len(brokers) > 0:
		return exit.Usagef("--auto lets the cluster choose: name no brokers")
	case !auto && len(brokers) == 0:
		return exit.Usagef("needs the names of the brokers that should hold group %d, or --auto", n)
	}
	place := apitypes.GroupPlace{Group: uint32(n), Brokers: brokers}
	o := clusterChange{
		path: "place", body: place, what: "group " + args[0] + " moves",
		left: func(v *apitypes.Cluster) (string, error) { return leftToPlace(v, place) },
	}
	if _, err := o.do(c); err != nil {
		return exit.IfNotFound(err, "see mirrormq status for the list of groups", "there is no queue group %d", n)
	}
	if len(brokers) == 0 {
		return ui.Report(c, place, "the cluster chooses the brokers of group %d again; mirrormq status shows what moves", n)
	}
	return ui.Report(c, place, "group %d is on %s", n, strings.Join(brokers, ", "))
}

func relocateQueue(c *cli.Context) error {
	args, err := cmdline.Positional(c, "a queue", "the number of a group")
	if err != nil {
		return err
	}
	n, err := strconv.ParseUint(args[1], 10, 32)
	if err != nil || n == 0 {
		return exit.Usagef("%q: a queue group's number must be 1 or higher", args[1])
	}
	move := apitypes.Relocation{Vhost: c.String("vhost"), Queue: args[0], Group: uint32(n)}
	if err := awaitRelocation(c, move); err != nil {
		return err
	}
	return ui.Report(c, move, "queue %s is in group %d", args[0], n)
}

// awaitRelocation asks for a move, and waits for its end. The timeout also ends a request that a broker is holding.
func awaitRelocation(c *cli.Context, move apitypes.Relocation) error {
	limit, timed := c.Duration("timeout"), *c
	if limit > 0 {
		ctx, cancel := context.WithTimeout(c.Context, limit)
		defer cancel()
		timed.Context = ctx
	}
	hasBegun, err := repeatRelocation(&timed, move)
	const hint = "run the command again to go on waiting"
	switch {
	case apitypes.KindOf(err) == amqp.KindShutdown:
		return exit.Errorf(exit.Connect, hint, "if the move of queue %s has begun, the other brokers go on with it: %w", move.Queue, err)
	case err == nil || !errors.Is(timed.Context.Err(), context.DeadlineExceeded):
		return err
	case hasBegun:
		return exit.Errorf(exit.Timeout, hint, "the messages of queue %s are still being copied after %v", move.Queue, limit)
	}
	return exit.Errorf(exit.Timeout, hint, "the move of queue %s has not ended after %v; if it has begun, it goes on", move.Queue, limit)
}

// repeatRelocation repeats the request for a move for as long as the answer is that the copying goes on. It reports
// whether it has got such an answer.
func repeatRelocation(c *cli.Context, move apitypes.Relocation) (hasBegun bool, err error) {
	var answer apitypes.Relocation
	o := clusterChange{
		path: "move", body: move, answer: &answer, what: "queue " + move.Queue + " moves",
		left: func(*apitypes.Cluster) (string, error) { return "", nil },
	}
	began := time.Now()
	for {
		answer = apitypes.Relocation{}
		if _, err := o.do(c); err != nil || !answer.IsCopying {
			return hasBegun, err
		}
		hasBegun = true
		if !c.Bool("json") {
			waited := time.Since(began).Round(time.Second)
			fmt.Fprintf(c.App.ErrWriter, "still copying the messages of queue %s, after %v\n", move.Queue, waited)
		}
	}
}

// leftToPlace describes what must still happen before a group is on the requested brokers.
func leftToPlace(v *apitypes.Cluster, wanted apitypes.GroupPlace) (string, error) {
	i := slices.IndexFunc(v.Groups, func(g apitypes.ClusterGroup) bool { return g.ID == wanted.Group })
	if i < 0 || len(wanted.Brokers) == 0 {
		return "", nil
	}
	g := &v.Groups[i]
	destination := slices.DeleteFunc(slices.Clone(g.Members), func(name string) bool { return g.Rebalance != nil && slices.Contains(g.Rebalance.From, name) })
	switch {
	case !slices.Equal(destination, wanted.Brokers):
		return "", exit.Errorf(exit.Refused, "another command has moved the group elsewhere, or one of its new brokers was drained or lost: see mirrormq status",
			"group %d goes to %s: %w", g.ID, strings.Join(destination, ", "), errOvertaken)
	case g.Rebalance != nil:
		return rebalancingLeft(v), nil
	}
	return "", nil
}
