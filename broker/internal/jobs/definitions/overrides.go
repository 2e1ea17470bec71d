package definitions

import (
	"errors"
	"maps"
	"reflect"

	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// overriding is a change of the overrides of a queue that exists.
type overriding struct {
	queue  *topology.Queue
	change policies.Overrides
}

// checkOverrides validates the overrides of a queue in the file. If the format level is too low, a starting broker
// removes them instead of failing.
func (p *plan) checkOverrides(q *topology.Queue, at Position) error {
	if q.Overrides() == nil {
		return nil
	}
	if problem := topology.CheckOverrides(p.now, q, q.Overrides()); problem != "" {
		return errors.New("overrides: " + problem)
	}
	switch problem := topology.CheckOverridesLevel(p.now); {
	case problem == "":
	case p.options.isStartup:
		p.skip(at, problem)
		*q = q.WithOverrides(nil)
	default:
		return errors.New(problem)
	}
	return nil
}

// planOverrides gives an existing queue the overrides of the file, and reports whether that changes any. The queue
// keeps its other overrides. An old file must not pause a queue that runs, so the pause counts only for new queues.
func (p *plan) planOverrides(existing, wanted *topology.Queue) (changes bool) {
	change := maps.Clone(wanted.Overrides().Settings())
	maps.DeleteFunc(change, func(key string, value any) bool { return reflect.DeepEqual(value, existing.Overrides()[key]) })
	if len(change) == 0 || p.options.keepsOverrides {
		return false
	}
	p.overrides = append(p.overrides, overriding{existing, change})
	return true
}
