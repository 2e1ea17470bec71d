package broker

import (
	"context"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// A group's leader that can't reach the topology's leader doesn't know the newest queues. They may
// be registered and hold confirmed messages, so it must not remove them.
func TestWhatTheRegistryMayHaveIsNotRemoved(t *testing.T) {
	b := memoryBroker(t, 1)
	g, ctx := b.groups.Get(1), t.Context()
	const stray = entry.QueueID(7)
	if _, err := b.gateways.Get(g.ID()).SubmitAndWait(ctx, queue.AppendCreate(raftgroup.TakeOps(), stray, queue.Settings{})); err != nil {
		t.Fatal(err)
	}
	there := func() bool {
		is, _ := raftgroup.Ask(t.Context(), g.Loop(), func() bool { _, there := g.State().Queue(stray); return there })
		return is
	}
	w, name := b.gateways.Get(entry.Topology), b.config.Name
	way := w.Connect
	set := func(port func(string) func(*gateway.Message) bool) {
		w.Configure(func(c *gateway.Config) { c.Connect = port })
	}
	set(func(string) func(*gateway.Message) bool { return nil })
	w.LinkBroken(name)
	soon, cancel := context.WithCancel(ctx)
	cancel()
	unregistered := map[entry.QueueID]bool{stray: true}
	left, err := b.metadata.Reconcile(soon, g, unregistered)
	if err == nil || !left[stray] || !there() {
		t.Errorf("Reconcile returned %v, left %v, queue exists: %v; want an error and the queue kept", err, left, there())
	}
	set(way)
	w.LinkRestored(name)
	if _, err := b.metadata.Reconcile(ctx, g, unregistered); err != nil || there() {
		t.Errorf("Reconcile returned %v, queue exists: %v; want the queue removed", err, there())
	}
}
