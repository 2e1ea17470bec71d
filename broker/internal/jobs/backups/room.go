package backups

import (
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// room compares a queue's messages in the backup with those of its limits that are tighter in this
// cluster. The backup's own limits don't count, or no cluster could restore it.
type room struct {
	of           *topology.Queue // the record in the backup
	limits, used [2]uint64       // messages and body bytes
}

func (r *room) exceeded() bool { return r.used[0] > r.limits[0] || r.used[1] > r.limits[1] }

func (r *room) String() string {
	i, unit, setting := 0, "messages", "max-length"
	if r.used[0] <= r.limits[0] {
		i, unit, setting = 1, "bytes", "max-length-bytes"
	}
	return fmt.Sprintf("queue %q in vhost %q would drop messages: the backup has %d %s for it, but the policies here give it %s %d "+
		"(change or delete the policy first)", r.of.Name, r.of.Vhost, r.used[i], unit, setting, r.limits[i])
}

// findTighter lists the queues whose limits will be tighter than in the backup. The backup's head has
// only the total of all messages. So the plan can find a conflict only in a backup of one queue.
func (p *plan) findTighter(r *backupfile.Reader, wanted, now *topology.State) error {
	for _, v := range wanted.Vhosts() {
		policies := slices.DeleteFunc(slices.Concat(now.Policies(), p.policies), func(one policies.Policy) bool { return one.Vhost != v.Name })
		attach, err := topology.Preview(policies)
		if err != nil {
			return err
		}
		for _, q := range wanted.Queues(v.Name) {
			after := *q
			attach(&after)
			if limits, ok := queueargs.TighterLimits(r.Topology.QueueByID(q.ID), &after); ok {
				p.tighter = append(p.tighter, &room{of: q, limits: limits})
			}
		}
	}
	if len(p.tighter) == 1 && len(r.Topology.Registry().All()) == 1 && r.Head.Messages > p.tighter[0].limits[0] {
		p.tighter[0].used[0] = r.Head.Messages
		p.conflict("%s", p.tighter[0])
	}
	return nil
}
