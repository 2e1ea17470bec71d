package backups

import (
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// findLosses records a conflict for each queue from which the backup's policies or overrides would remove messages.
// A policy also applies to the queues that the backup doesn't have.
func (p *plan) findLosses(dryRun func(ops []byte) (apitypes.DryRun, error)) error {
	ops, err := p.settingOps()
	if err != nil || len(ops) == 0 {
		return err
	}
	found, err := dryRun(ops)
	if err != nil {
		return err
	}
	for _, loss := range found.Losses {
		amount := "an unknown number of messages"
		if n := loss.Discarded + loss.Later; n > 0 {
			amount = base.Plural(n, "message")
		} else if !loss.Unknown {
			continue
		}
		p.conflict("the backup's policies or overrides would remove %s from queue %q in vhost %q", amount, loss.Queue, loss.Vhost)
	}
	return nil
}

// settingOps returns the ops of the plan that can change an existing queue.
func (p *plan) settingOps() (ops []byte, err error) {
	for i := range p.policies {
		if ops, err = topology.AppendPutPolicy(ops, &p.policies[i]); err != nil {
			return nil, err
		}
	}
	for _, q := range p.overridden() {
		if ops, err = topology.AppendChangeOverrides(ops, p.existing[q].ID, q.Overrides()); err != nil {
			return nil, err
		}
	}
	return ops, nil
}
