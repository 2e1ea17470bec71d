package backups

import (
	"maps"
	"reflect"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// compareOverrides records the conflicts of a queue's overrides in the backup. An existing queue gets those that it
// lacks: an application may have declared it with its old arguments, which leave too little room.
func (p *plan) compareOverrides(q, existing *topology.Queue, now *topology.State) {
	if problem := topology.CheckOverridesLevel(now); problem != "" && q.Overrides() != nil {
		p.conflict("queue %q in vhost %q: %s", q.Name, q.Vhost, problem)
	}
	if existing == nil {
		return
	}
	for _, key := range slices.Sorted(maps.Keys(q.Overrides())) {
		if here := existing.Overrides()[key]; here != nil && !reflect.DeepEqual(here, q.Overrides()[key]) {
			p.conflict("queue %q in vhost %q has a different override of %s", q.Name, q.Vhost, key)
		}
	}
}

// overridesAfter returns the overrides that a queue of the backup has after the restore.
func (p *plan) overridesAfter(q *topology.Queue) policies.Overrides {
	if existing := p.existing[q]; existing != nil {
		return existing.Overrides().Changed(q.Overrides())
	}
	return q.Overrides()
}

// overridden returns the backup's queues that have overrides, and exist here.
func (p *plan) overridden() []*topology.Queue {
	existing := base.Sorted(maps.Keys(p.existing), compareNames)
	return slices.DeleteFunc(existing, func(q *topology.Queue) bool { return q.Overrides() == nil })
}
