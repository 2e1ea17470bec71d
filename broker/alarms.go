package broker

import (
	"iter"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// alarmsByBroker yields the name and the alarm of each broker of the cluster, beginning with this one.
func (b *Broker) alarmsByBroker() iter.Seq2[string, apitypes.Alarm] {
	return func(yield func(string, apitypes.Alarm) bool) {
		if !yield(b.config.Name, b.alarms.Alarm()) {
			return
		}
		for _, p := range b.cluster.Peers() {
			if !yield(p.Name, p.Alarm) {
				return
			}
		}
	}
}

// anyAlarm describes an alarm of any broker, or returns "" if there is none.
func (b *Broker) anyAlarm() string {
	for name, alarm := range b.alarmsByBroker() {
		if alarm != apitypes.NoAlarm {
			return alarm.At(name)
		}
	}
	return ""
}

// diskAlarm describes a disk alarm of any broker, or returns "" if there is none.
func (b *Broker) diskAlarm() string {
	for name, alarm := range b.alarmsByBroker() {
		if alarm.Has(apitypes.DiskAlarm) {
			return alarm.At(name)
		}
	}
	return ""
}
