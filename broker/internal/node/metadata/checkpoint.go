package metadata

import (
	"cmp"
	"fmt"
	"io"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// The methods in this file write the replica's checkpoints, and adopt a checkpoint from another broker.

// Snapshot captures the state, and returns a function that writes it as a checkpoint. Snapshot needs no lock,
// because only the loop's goroutine changes the state.
func (r *replica) Snapshot() func(io.Writer) error { return r.mu.state.Snapshot() }

// Weight estimates the size of a checkpoint in bytes. It counts only the queues, at about 100 bytes each.
func (r *replica) Weight() int64 { return 100 * int64(r.mu.state.Registry().Len()) }

// Restore reads a state that another broker has sent. The returned function makes the replica switch to that state.
func (r *replica) Restore(at entry.Position, in io.Reader) (adopt func(), err error) {
	state, err := topology.Restore(in)
	if err != nil {
		return nil, fmt.Errorf("checkpoint of the topology at %v: %w", at, err)
	}
	if state.Applied() != at.Index {
		return nil, fmt.Errorf("checkpoint of the topology at %v: its state has a different applied index, %d", at, state.Applied())
	}
	return func() { r.adopt(state) }, nil
}

// Installed is called once the adopted checkpoint is written to the log. It releases the log's entries below that
// checkpoint.
func (r *replica) Installed() {
	if r.entries != nil { // It is nil in tests without a log.
		r.trim()
	}
}

// adopt switches to a received state. This broker never applies the entries that led to that state, so adopt must make
// up for their side effects. It calls the jobs and the observer as Apply does, with the differences between the two
// states. If it computes no difference, as for users, it reports that anything may have changed.
func (r *replica) adopt(state *topology.State) {
	r.mu.Lock()
	old := r.mu.state
	// Replace prepares the new state to take the old one's place: it invalidates all that callers have cached from
	// the old state.
	state.Replace(old)
	r.mu.state = state
	r.outdateRoutes()
	r.formatLevel.Store(state.FormatLevel())
	r.noteMembers()
	r.noteLinks()
	added, deleted := queuesOnlyIn(state, old), queuesOnlyIn(old, state)
	r.jobs.memoryQueues.Revive(added)
	r.jobs.discarder.Discard(deleted, emptiedVhosts(old, state))
	r.applied.Notify()
	r.mu.Unlock()
	r.quorums.change(state.Registry().All(), deleted) // Update the ack quorums that are in use in each group.
	r.relocated(state.Applied(), relocatedBetween(old, state))
	r.jobs.flushes.forget(deleted)
	// outdateRoutes has raised the version once, so that connections check their cached routes. But r.relocated may
	// have started a flush since, which asks the connections to submit their routed publishes. A connection with cached
	// routes looks for a flush only when it sees a new version, so raise the version again.
	r.version.Add(1)
	if r.isCurrent() { // A lagging replica may still hold a deleted policy, and applying that could drop messages.
		r.jobs.policies.Apply(state.Registry().All())
	}
	// Two empty lists mean that any user or vhost may have been deleted.
	r.observer.OnDeleted(nil, nil)
	r.observer.OnRights(nil)
	r.observer.OnQueuesDeleted(deleted)
	// The argument true means that any MQTT connection may have lost its session.
	r.mqttChanged(nil, true)
	r.tracesChanged()
	r.cluster.Statuses.AnnounceSoon() // The limits may have changed.
}

// emptiedVhosts returns the vhosts of the old state that have kept none of their queues. The caller treats these
// vhosts as deleted, because a checkpoint doesn't show whether a vhost was deleted and created again.
func emptiedVhosts(old, state *topology.State) (names []string) {
	kept := make(map[string]bool)
	for _, q := range old.Registry().All() {
		kept[q.Vhost] = kept[q.Vhost] || state.QueueByID(q.ID) != nil
	}
	for _, vhost := range old.Vhosts() {
		if !kept[vhost.Name] {
			names = append(names, vhost.Name)
		}
	}
	return names
}

// queuesOnlyIn returns the queues of the first state that the second lacks.
func queuesOnlyIn(state, other *topology.State) (queues []*topology.Queue) {
	for _, q := range state.Registry().All() {
		if other.QueueByID(q.ID) == nil {
			queues = append(queues, q)
		}
	}
	return queues
}

// relocatedBetween returns the queues whose relocation has taken a step between two states. A step changes a queue's
// Home (its groups), its Move or its Epoch (the id of its latest relocation).
func relocatedBetween(before, now *topology.State) (relocated []topology.RelocatedQueue) {
	hasChanged := func(old, q *topology.Queue) bool {
		return old.Home() != q.Home() || old.Epoch != q.Epoch || old.Move != q.Move
	}
	for _, q := range now.Registry().Relocating() {
		if old := before.QueueByID(q.ID); old == nil || hasChanged(old, q) {
			relocated = append(relocated, topology.RelocatedQueue{Before: cmp.Or(old, q), Now: q})
		}
	}
	// Add the queues whose relocation has ended.
	for _, old := range before.Registry().Unsorted() {
		if q := now.QueueByID(old.ID); q != nil && !q.IsMoving() && hasChanged(old, q) {
			relocated = append(relocated, topology.RelocatedQueue{Before: old, Now: q})
		}
	}
	return relocated
}
