package backups

import (
	"context"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/model/devices"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// devicesOf returns the selected vhosts' lasting MQTT sessions and retained messages. It copies only pointers.
func devicesOf(now *topology.State, selected topology.Selection) map[string]backupfile.Devices {
	byVhost := make(map[string]backupfile.Devices)
	for vhost, d := range now.AllDevices() {
		if hasDevices(selected, vhost) {
			lasting := slices.DeleteFunc(slices.Collect(d.Sessions()), func(s *devices.Session) bool { return s.Expiry == 0 })
			byVhost[vhost] = backupfile.Devices{Sessions: lasting, Retained: slices.Collect(d.Retained("#"))}
		}
	}
	return byVhost
}

func hasDevices(selected topology.Selection, vhost string) bool {
	return selected.Queue == "" && (selected.Vhost == "" || selected.Vhost == vhost)
}

// compareDevices plans the sessions and retained messages that the cluster lacks. Those that it has are newer,
// so they stay even if they differ.
func (s *Store) compareDevices(p *plan, saved map[string]backupfile.Devices, selected topology.Selection, now *topology.State) error {
	var more devices.Usage
	for vhost, d := range saved {
		if !hasDevices(selected, vhost) {
			continue
		}
		there, all := now.Devices(vhost), len(d.Sessions)+len(d.Retained)
		d.Sessions = slices.DeleteFunc(d.Sessions, func(s *devices.Session) bool { return there.Session(s.Client) != nil })
		d.Retained = slices.DeleteFunc(d.Retained, func(m *devices.Retained) bool { return there.RetainedAt(m.Key) != nil })
		p.kept += all - len(d.Sessions) - len(d.Retained)
		base.Put(&p.devices, vhost, d)
		for _, session := range d.Sessions {
			more.SessionBytes += session.Size()
		}
		for _, m := range d.Retained {
			more.RetainedBytes += m.Size()
		}
	}
	switch used := now.DevicesUsage(); {
	case more == devices.Usage{}:
	case now.FormatLevel() < topology.DevicesLevel:
		return apitypes.Refused("the backup has MQTT sessions or retained messages: upgrade all brokers first")
	case max(used.SessionBytes+more.SessionBytes, used.RetainedBytes+more.RetainedBytes) > s.MaxDevices:
		return apitypes.Refused("the MQTT sessions or the retained messages would exceed their limit of %d bytes: raise the memory watermark",
			s.MaxDevices)
	}
	return nil
}

// addDevices creates the sessions and the retained messages. Each session's expiry begins now.
func (j *restoration) addDevices(ctx context.Context) error {
	c := changes{restoration: j, context: ctx, allowed: topology.InUse} // A client that has connected meanwhile keeps its session.
	for vhost, d := range base.InKeyOrder(j.plan.devices) {
		for _, s := range d.Sessions {
			change := devices.Change{Parts: devices.HolderPart | devices.SubscriptionsPart, Session: *s}
			change.Holder = devices.Holder{ID: base.RandomID(), Expiry: s.Expiry, Left: j.Clock().UnixMilli()}
			c.add(topology.AppendChangeSession(c.ops, vhost, &change), nil)
		}
		for _, m := range d.Retained {
			c.add(topology.AppendRetain(c.ops, vhost, m), nil)
		}
		j.done.Sessions, j.done.Retained = j.done.Sessions+len(d.Sessions), j.done.Retained+len(d.Retained)
	}
	return c.flush()
}
