package broker

import "github.com/mirrormq/mirrormq/broker/internal/backups"

// openBackups returns the store that creates and restores backups of the cluster.
func (b *Broker) openBackups() *backups.Store {
	return backups.New(backups.Config{
		Name: b.config.Name, Version: BuildVersion, AckQuorum: b.config.AckQuorum, MaxMessageSize: b.largestMessage,
		Layout: b.layout, Gateways: &b.gateways, Metadata: b.metadata, Bodies: b.bodies, Alarm: b.anyAlarm, CallContext: b.callContext,
	})
}

// anyAlarm describes an active alarm of any broker in the cluster, or returns "" if there is none.
func (b *Broker) anyAlarm() string {
	if reason := b.alarms.reason(); reason != "" {
		return b.config.Name + " is " + reason
	}
	if b.cluster != nil {
		for _, p := range b.cluster.Peers() {
			if p.Alarm != "" {
				return p.Name + " is " + p.Alarm
			}
		}
	}
	return ""
}
