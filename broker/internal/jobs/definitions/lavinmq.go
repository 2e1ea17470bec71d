package definitions

import (
	"maps"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// FitLavinMQ adapts the policies of a file from LavinMQ, where a delivery limit applies to every queue.
//
// Here such a policy skips classic queues, which would then lack its dead-letter exchange or get the
// limits of a lower policy. So they get a copy of the policy without the delivery limit.
func (d *File) FitLavinMQ() {
	const limit = "delivery-limit"
	for _, one := range d.Policies {
		p := &one.Is
		if p.Definition[limit] == nil || (p.ApplyTo != "all" && p.ApplyTo != "queues") {
			continue
		}
		p.Name, p.ApplyTo, p.Definition = p.Name+"-without-"+limit, "classic_queues", maps.Clone(p.Definition)
		delete(p.Definition, limit)
		if len(p.Definition) == 0 {
			p.Definition = noSetting()
		}
		d.LeftOut = append(d.LeftOut, one.At.LeftOut(limit, "only quorum queues keep it; classic queues get the policy '"+p.Name+"'"))
		one.At.Name = p.Name
		d.Policies = append(d.Policies, one)
	}
}

// noSetting returns a definition without any effect, because a policy needs a setting.
func noSetting() amqp.Table { return amqp.Table{"queue-version": int64(2)} }
