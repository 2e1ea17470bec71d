package apicommands

import (
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

const placingAnew = "the queues are being placed anew"

func spreadQueues(c *cli.Context) error {
	o := clusterChange{
		path: "spread", body: struct{}{}, what: placingAnew,
		left: func(v *apitypes.Cluster) (string, error) { return spreadingLeft(v), nil },
	}
	v, err := o.do(c)
	if err != nil {
		return exit.IfNotFound(err, "upgrade all brokers first", "the broker's release can't spread queues on command")
	}
	if v.QueuesToSpread > 0 {
		ui.Say(c, "warning: some queues stay apart from the others of their vhost: they are busy or large, or the logs say why their moves were given up")
	}
	groups := queueGroups(v)
	return ui.Report(c, apitypes.ClusterSettings{Groups: groups}, "the queues are placed by their load, in up to %s", ui.Plural(groups, "group"))
}

// queueGroups returns the number of queue groups. It goes by their ids, because a broker omits a busy group.
func queueGroups(v *apitypes.Cluster) (groups int) {
	for i := range v.Groups {
		groups = max(groups, int(v.Groups[i].ID))
	}
	return groups
}

// spreadingLeft describes an order to move queues that the cluster has yet to finish, or returns "".
func spreadingLeft(v *apitypes.Cluster) string {
	if !v.Spreading {
		return ""
	}
	return placingAnew
}

// smallCluster is the size up to which each broker has a replica of every group, by default.
const smallCluster = 3

// capacityAdvice names the command that would let the cluster carry more, or returns "".
func capacityAdvice(v *apitypes.Cluster) string {
	if v.Spreading || isChanging(v) {
		return ""
	}
	groups := queueGroups(v)
	working := len(brokersWhere(v, func(b *apitypes.Broker) bool { return b.State == "active" && b.Running }))
	switch {
	case v.QueuesToSpread > 0:
		return fmt.Sprintf("queues cost less in the group of their vhost; to move %s there: mirrormq move queues", ui.Plural(v.QueuesToSpread, "queue"))
	case working > max(groups, smallCluster) && v.GroupsBy != string(memberlist.ByCluster):
		return fmt.Sprintf("only %d of %d brokers can lead queues; to use all: mirrormq set groups %[2]d", groups, working)
	}
	return ""
}
