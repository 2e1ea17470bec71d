package rabbitmqctl

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

var clusterCommands = []command{
	{"await_online_nodes", "<count>", "waits until the cluster has that many running brokers", 1, 1, 5 * time.Minute, connected, awaitNodes},
	{"set_cluster_name", "<name>", "sets the cluster's name", 1, 1, 0, connected, setClusterName},
	{"join_cluster", "[--disc] [--ram] <member>", "checks that the broker has joined; mirrormq serve --join does the joining", 1, 1, 0, connected, joinCluster},
	{"change_cluster_node_type", "<disc>", "accepts disc, the only type of broker", 1, 1, 0, connected, changeNodeType},
	{"force_boot", "", "changes nothing, because brokers start in any order", 0, 0, 0, unconnected, forceBoot},
}

func awaitNodes(ctx context.Context, x *ctl, args []string) error {
	count, err := parsePositive(args[0])
	if err != nil {
		return err
	}
	x.say("Will wait for at least %d nodes to join the cluster of %s. Timeout: %s seconds.", count, x.broker, cmp.Or(x.options["timeout"], "300"))
	for {
		nodes, err := x.nodes(ctx)
		if err != nil && ctx.Err() == nil && exit.Classify(err).Code != exit.Timeout { // A starting broker answers 503.
			return err
		}
		if len(slices.DeleteFunc(nodes, func(n apitypes.Node) bool { return !n.Running })) >= count {
			return nil
		}
		if base.Sleep(ctx, startPoll) != nil {
			return fail(exitFailed, "Error: timed out while waiting. Not enough nodes joined %s's cluster.", x.broker)
		}
	}
}

func setClusterName(ctx context.Context, x *ctl, args []string) error {
	x.say("Setting cluster name to %s ...", args[0])
	return asInvalid(x.put(ctx, "cluster-name", object{"name": args[0]}))
}

func joinCluster(ctx context.Context, x *ctl, args []string) error {
	x.say("Clustering node %s with %s", x.broker, args[0])
	nodes, err := x.nodes(ctx)
	if err != nil {
		return err
	}
	_, host, _ := strings.Cut(args[0], "@")
	if slices.ContainsFunc(nodes[1:], func(n apitypes.Node) bool { return n.Name == args[0] || n.Name == host }) {
		return x.message("The node is already a member of this cluster")
	}
	return unsupported("a broker joins at its first start: run mirrormq serve --join HOST:PORT with an empty data directory")
}

func changeNodeType(_ context.Context, x *ctl, args []string) error {
	switch args[0] {
	case "disc", "disk":
		x.say("Turning %s into a %s node", x.broker, args[0])
		return x.message("Node type is already disc")
	case "ram":
		return unsupported("every broker keeps its data on disk: leave this command out")
	}
	return badArgument("The node type must be either disc or ram.")
}

// forceBoot succeeds, because charts call it at each start so that the order of starts doesn't matter. It never
// lets a minority serve clients: that could lose confirmed messages.
func forceBoot(_ context.Context, x *ctl, _ []string) error {
	fmt.Fprintln(x.err, "Nothing to force: brokers start in any order, and wait for a majority; if most of them are lost for good, run mirrormq recover")
	return nil
}
