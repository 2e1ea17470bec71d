package rabbitmqctl

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// upgradeCommands are the commands of rabbitmq-upgrade. Both waits are the same, because classic queues
// have a quorum too.
var upgradeCommands = []command{
	{"await_online_quorum_plus_one", "", "waits until each group has a connected majority without this broker", 0, 0, 2 * time.Minute, connected, awaitSafeStop},
	{"await_online_synchronized_mirror", "", "does the same as await_online_quorum_plus_one", 0, 0, 2 * time.Minute, connected, awaitSafeStop},
	{"drain", "", "closes the ports and connections of clients, until revive or a restart", 0, 0, 0, connected, drain},
	{"revive", "", "serves clients again after drain", 0, 0, 0, connected, revive},
	{"post_upgrade", "", "changes nothing, because the cluster balances leaders on its own", 0, 0, 0, connected, postUpgrade},
}

// stopPoll is the time between two checks. Each check asks all brokers.
const stopPoll = 500 * time.Millisecond

func awaitSafeStop(ctx context.Context, x *ctl, _ []string) error {
	x.say("Will wait until all queues have a majority without node %s. Timeout: %s seconds.", x.broker, cmp.Or(x.options["timeout"], "120"))
	shown := ""
	for {
		var check apitypes.StopCheck
		switch err := x.askBroker(ctx, http.MethodPost, "stop-check", nil, &check); {
		case err != nil:
			return err
		case check.Alone:
			x.say("Node %s is the only one in its cluster, so the command does not apply", x.broker)
			return nil
		case check.Obstacle == "":
			return nil
		case check.Final:
			return fail(exitUnavailable, "gave up waiting: %s", check.Obstacle)
		case check.Obstacle != shown:
			shown = check.Obstacle
			x.say("Waiting: %s", shown)
		}
		if err := base.Sleep(ctx, stopPoll); err != nil {
			return err
		}
	}
}

// drain sends the clients to other brokers. It is not "mirrormq drain", which outlasts a restart:
// RabbitMQ's operator drains a broker before each stop, and never revives it.
func drain(ctx context.Context, x *ctl, _ []string) error {
	x.say("Will put node %s into maintenance mode. It serves no clients until it is revived or restarted.", x.broker)
	return x.adjust(ctx, apitypes.Settings{Clients: apitypes.ClientsStopped})
}

func revive(ctx context.Context, x *ctl, _ []string) error {
	x.say("Will put node %s back into regular operating mode.", x.broker)
	return x.adjust(ctx, apitypes.Settings{Clients: apitypes.ClientsServed})
}

func postUpgrade(_ context.Context, x *ctl, _ []string) error {
	x.say("Nothing to do after the upgrade: the cluster balances leaders on its own.")
	return nil
}
