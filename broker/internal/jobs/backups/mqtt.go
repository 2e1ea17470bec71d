package backups

import (
	"context"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// mqttStateOf returns the selected vhosts' persistent MQTT sessions and retained messages. It copies no payload.
// The cluster's time is behind the date by the given lag.
func mqttStateOf(now *topology.State, selected topology.Selection, lag time.Duration) map[string]backupfile.MQTTState {
	byVhost := make(map[string]backupfile.MQTTState)
	for vhost, d := range now.MQTT().All() {
		if hasMQTTState(selected, vhost) {
			persistent := slices.DeleteFunc(slices.Collect(d.Sessions()), func(s *mqttstate.Session) bool { return s.Expiry == 0 })
			var retained []*mqttstate.Retained
			for m := range d.Retained("#") {
				retained = append(retained, withLaterExpiry(m, lag))
			}
			byVhost[vhost] = backupfile.MQTTState{Sessions: persistent, Retained: retained}
		}
	}
	return byVhost
}

// withLaterExpiry converts a message's expiry between the cluster's time and the date.
func withLaterExpiry(m *mqttstate.Retained, by time.Duration) *mqttstate.Retained {
	if m.Expires == 0 || by == 0 {
		return m
	}
	converted := *m
	converted.Expires += by.Milliseconds()
	return &converted
}

func hasMQTTState(selected topology.Selection, vhost string) bool {
	return selected.Queue == "" && (selected.Vhost == "" || selected.Vhost == vhost)
}

// mqttBytes has a size for each of mqttstate.Limits.
type mqttBytes struct{ retained, sessions, queues int64 }

func (b *mqttBytes) add(d backupfile.MQTTState) {
	for _, session := range d.Sessions {
		b.sessions += session.Size()
	}
	for _, m := range d.Retained {
		b.retained += m.Size()
	}
}

// compareMQTTState plans the sessions and retained messages that the cluster lacks. Those that it has are newer,
// so they stay even if they differ. REQUIRES: the plan has its queues and bindings.
func (s *Store) compareMQTTState(p *plan, r *backupfile.Reader, selected topology.Selection, wanted, now *topology.State) error {
	all := mqttBytes{queues: wanted.MQTT().SessionQueuesSize()}
	more := mqttBytes{queues: min(all.queues, topology.NewSize(p.queues, nil, p.bindings).SessionQueues)} // NewSize rounds up.
	for vhost, d := range r.MQTTState {
		if !hasMQTTState(selected, vhost) {
			continue
		}
		rekeyed, obstacle := now.MQTT().RetainedForm().Rekey(d.Retained)
		if obstacle != "" {
			return apitypes.Refused("the retained message of the topic %q would have no routing key of its own: "+
				"set mqtt.dots_separate_levels and mqtt.sparkplug as in the backup's cluster", obstacle)
		}
		copy(d.Retained, rekeyed)
		all.add(d)
		there, count := now.MQTT().Of(vhost), len(d.Sessions)+len(d.Retained)
		d.Sessions = slices.DeleteFunc(d.Sessions, func(s *mqttstate.Session) bool { return there.Session(s.Client) != nil })
		d.Retained = slices.DeleteFunc(d.Retained, func(m *mqttstate.Retained) bool { return there.RetainedAt(m.Key) != nil })
		p.kept += count - len(d.Sessions) - len(d.Retained)
		base.Put(&p.mqtt, vhost, d)
		more.add(d)
	}
	p.limits = limitsFor(all, r.Head.MQTTLimits, s.Metadata.MQTTLimits())
	return checkMQTTLimits(more, p.limits, now)
}

// limitsFor returns the limits of a restore. The state of a broker can be above its limits, for example after they
// were lowered. A broker with equal limits must still take its backup, so the limits then grow to the backup's size.
func limitsFor(backup mqttBytes, theirs, ours mqttstate.Limits) mqttstate.Limits {
	reaches := func(our, their int64) bool { return our >= their-their/16 } // Equal machines differ a little in memory.
	isEqual := reaches(ours.Retained, theirs.Retained) && reaches(ours.Sessions, theirs.Sessions) && reaches(ours.Queues, theirs.Queues)
	if theirs == (mqttstate.Limits{}) || !isEqual {
		return ours
	}
	return mqttstate.Limits{
		Retained: max(ours.Retained, backup.retained),
		Sessions: max(ours.Sessions, backup.sessions),
		Queues:   max(ours.Queues, backup.queues),
	}
}

func checkMQTTLimits(more mqttBytes, limits mqttstate.Limits, now *topology.State) error {
	const refusal = "the %s would exceed their limit of %d bytes: raise %s"
	switch used := now.MQTT().Usage(); {
	case !mqttstate.Fits(used.RetainedBytes, more.retained, limits.Retained):
		return apitypes.Refused(refusal, "retained messages", limits.Retained, "mqtt.max_retained_bytes")
	case !mqttstate.Fits(used.PersistentBytes, more.sessions, limits.Sessions):
		return apitypes.Refused(refusal, "persistent MQTT sessions", limits.Sessions, "the memory watermark")
	case !mqttstate.Fits(now.MQTT().SessionQueuesSize(), more.queues, limits.Queues):
		return apitypes.Refused(refusal, "queues of MQTT sessions", limits.Queues, "the memory watermark")
	}
	return nil
}

// addMQTTState creates the sessions and the retained messages. Each session's expiry begins now.
func (j *restoration) addMQTTState(ctx context.Context) error {
	c := changes{restoration: j, context: ctx, allowed: topology.InUse} // A client that has connected meanwhile keeps its session.
	lag := j.Clock.Lag()
	for vhost, d := range base.InKeyOrder(j.plan.mqtt) {
		for _, s := range d.Sessions {
			change := mqttstate.Change{Parts: mqttstate.HolderPart | mqttstate.SubscriptionsPart, Session: *s}
			change.Holder = mqttstate.Holder{ID: base.RandomID(), Expiry: s.Expiry, Left: j.Clock.Now().UnixMilli()}
			c.add(topology.AppendChangeSession(c.ops, vhost, &change), nil)
		}
		for i, m := range d.Retained {
			c.add(topology.AppendRetain(c.ops, vhost, withLaterExpiry(m, -lag)), nil)
			d.Retained[i] = nil // The topology has its own copy, and two of each could raise the memory alarm.
		}
		j.done.Sessions, j.done.Retained = j.done.Sessions+len(d.Sessions), j.done.Retained+len(d.Retained)
	}
	if j.done.Sessions > 0 {
		c.add(topology.AppendRebindSessions(c.ops, j.Clock.Now().UnixMilli()), nil)
	}
	return c.flush()
}
