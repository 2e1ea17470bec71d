package broker

import (
	"context"
	"fmt"
	"reflect"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// changePolicy sets or clears a policy that limits the first queue's length, as an operator would.
func (s *simulation) changePolicy(by *simProcess) {
	s.counts.policies++
	s.limitLength(by, s.chance(2))
}

func (s *simulation) limitLength(by *simProcess, limit bool) {
	s.tell("%s changes the length policy, set: %v", by.of.name, limit)
	ops := topology.AppendDeletePolicy(raftgroup.TakeOps(), "/", "short", false)
	if limit {
		policy := &policies.Policy{
			Vhost: "/", Name: "short", Pattern: "^q0$", ApplyTo: "queues", Definition: amqp.Table{"max-length": int64(s.plan.length)},
		}
		var err error
		if ops, err = topology.AppendPutPolicy(raftgroup.TakeOps(), policy); err != nil {
			s.t.Fatal(err)
		}
	}
	go func() {
		ctx, cancel := context.WithTimeout(by.broker.life.Context(), 2*time.Second)
		defer cancel()
		_, _ = by.broker.metadata.Change(ctx, ops)
	}()
}

// simMaxQueues is how many queues the vhost "full" may have.
const simMaxQueues = 2

// declareMore tries to register another queue in the vhost "full", even if the vhost has reached
// its queue limit.
func (s *simulation) declareMore(by *simProcess) {
	s.counts.policies++
	id := entry.QueueID(1<<40 + s.counts.policies)
	s.tell("%s registers queue %d", by.of.name, id)
	ops := topology.AppendPutVhost(raftgroup.TakeOps(), topology.Vhost{Name: "full"})
	ops = topology.AppendPutLimit(ops, topology.LimitOf{Name: "full"}, topology.MaxQueues, simMaxQueues)
	ops, err := topology.AppendDeclareQueue(ops, &topology.Queue{Vhost: "full", Name: fmt.Sprint(id), ID: id, Group: 1, Durable: true, Type: "classic"})
	if err != nil {
		s.t.Fatal(err)
	}
	go func() {
		ctx, cancel := context.WithTimeout(by.broker.life.Context(), 2*time.Second)
		defer cancel()
		_, _ = by.broker.metadata.Change(ctx, ops)
	}()
}

// The method "obeys" checks that the brokers obey the policies and limits. It describes the first
// violation that it finds, or returns "". A violation is either a copy of a queue whose settings
// differ from the queue's policies, or a broker that has more queues than a limit allows.
func (s *simulation) obeys() string {
	for _, b := range s.brokers {
		queues := 0
		b.process.broker.metadata.View(func(state *topology.State) { queues = len(state.Queues("full")) })
		if queues > simMaxQueues {
			return fmt.Sprintf("%s has %d queues, want at most %d", b.name, queues, simMaxQueues)
		}
		for g := range s.groups() {
			group := b.process.groups[g]
			if group == nil {
				continue
			}
			for _, id := range s.queues {
				info, there := group.State().Queue(id)
				var record *topology.Queue
				b.process.broker.metadata.View(func(state *topology.State) { record = state.QueueByID(id) })
				if there && !info.Frozen && record != nil && !reflect.DeepEqual(info.Settings.Configured(queueargs.Defaults{}.Settings(record)), info.Settings) {
					return fmt.Sprintf("queue %d of group %d at %s has settings %+v, want the settings from the topology", id, g, b.name, info.Settings)
				}
			}
		}
	}
	return ""
}
