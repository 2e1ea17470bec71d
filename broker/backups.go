package broker

import "github.com/mirrormq/mirrormq/broker/internal/backups"

// openBackups makes what makes and restores backups of the cluster.
func (b *Broker) openBackups() *backups.Store {
	return backups.New(backups.Config{
		Name: b.config.Name, Version: BuildVersion, AckQuorum: b.config.AckQuorum, MaxMessageSize: b.largestMessage,
		Layout: b.layout, Gateways: &b.gateways, Metadata: b.metadata, Bodies: b.bodies, Alarm: b.anyAlarm, CallContext: b.callContext,
	})
}

// anyAlarm is what a broker of the cluster is low on, "" for nothing.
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
