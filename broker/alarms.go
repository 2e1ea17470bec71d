package broker

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/storage/room"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// newRoom returns the gate at which the broker's own publishers wait during an alarm.
func (b *Broker) newRoom() *room.Gate {
	return room.New(room.Config{
		Brokers: b.alarmsByBroker, NextChange: b.cluster.Peers.NextChange, BrokersOf: b.layout.BrokersOf, Lengths: b.queueLengths,
		Measure: func(ctx context.Context) { b.alarms.CheckIfDue(ctx) },
		OnWait: func(from room.Source) {
			if g := b.groups.Get(from.Group); g != nil {
				g.Deaths.OnWait(from.Queue)
			}
		},
	})
}

// alarmsByBroker returns the alarms of each broker of the cluster, beginning with this one.
func (b *Broker) alarmsByBroker() []room.Broker {
	all := []room.Broker{{Name: b.config.Name, Alarm: b.alarms.Alarm(), IsDiskNearlyFull: b.alarms.IsDiskNearlyFull()}}
	for _, p := range b.cluster.Health.Peers() {
		all = append(all, room.Broker{Name: p.Name, Alarm: p.Alarm, IsDiskNearlyFull: p.IsDiskNearlyFull})
	}
	return all
}

// queueLengths implements room.Config.Lengths.
func (b *Broker) queueLengths(ctx context.Context, group entry.GroupID, queues []entry.QueueID) ([]int, error) {
	lengths := make([]int, len(queues))
	gateway := b.gateways.Get(group)
	if gateway == nil {
		return lengths, nil
	}
	counts, err := gateway.Requests.CountNow(ctx, queues)
	for i := range counts {
		lengths[i] = int(counts[i].Messages())
	}
	return lengths, err
}

// anyAlarm describes an alarm of any broker, or returns "" if there is none.
func (b *Broker) anyAlarm() string { return b.room.Alarm() }

// diskAlarm describes a disk alarm of any broker, or returns "" if there is none.
func (b *Broker) diskAlarm() string {
	for _, one := range b.alarmsByBroker() {
		if one.Alarm.Has(apitypes.DiskAlarm) {
			return one.Alarm.At(one.Name)
		}
	}
	return ""
}
