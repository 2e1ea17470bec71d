package metadata

import (
	"context"
	"fmt"
	"log/slog"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/journal"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// maxRecording bounds the entries of Journal that wait for the topology's leader.
const maxRecording = 1024

// WatchEvents has f called on the topology's loop with the changes of one session. Each broker watches its own, so
// the cluster reports each change once, and no replay of the log repeats it. REQUIRES: the loop does not run yet.
func (m *Store) WatchEvents(session entry.SessionID, f func([]topology.Event)) {
	m.replica.effects.Watched = session
	m.replica.onEvents = f
}

// Audit is like WatchEvents, but logs the journal's entries.
func (m *Store) Audit(session entry.SessionID) { m.replica.effects.Audited = session }

// audit runs on the topology's loop, which must not wait for the lines of a large import.
func (m *Store) audit(entries []journal.Entry) {
	if len(entries) < 100 || !m.Spawn(func() { m.logEntries(entries) }) {
		m.logEntries(entries)
	}
}

func (m *Store) logEntries(entries []journal.Entry) {
	for _, e := range entries {
		level := slog.LevelInfo
		if e.Shelf == journal.TemporaryShelf {
			level = slog.LevelDebug
		}
		m.Logger.Log(context.Background(), level, "audit", "id", e.ID, "kind", e.Kind, "vhost", e.Vhost, "name", e.Name,
			"details", e.Details, "user", e.By.User, "address", e.By.Address, "via", e.By.Via)
	}
}

// because returns a context for changes that the broker makes by itself.
func because(ctx context.Context, reason string) context.Context {
	return journal.WithRequester(ctx, journal.Author{Via: reason})
}

// authorOf returns false if the context has no author.
func (m *Store) authorOf(ctx context.Context) (author journal.Author, has bool) {
	r := journal.RequesterOf(ctx)
	if r == nil {
		return author, false
	}
	author = r.Author()
	author.Broker = m.Layout.Self()
	return author, true
}

// withAuthor adds the context's author to ops.
func (m *Store) withAuthor(ctx context.Context, ops []byte) []byte {
	if len(ops) == 0 {
		return ops
	}
	if author, has := m.authorOf(ctx); has {
		return topology.AppendAuthor(ops, author)
	}
	return ops
}

// tellJournaled calls Requester.Journaled, if the results ask for that.
func tellJournaled(ctx context.Context, results []topology.OpResult) {
	if slices.ContainsFunc(results, func(r topology.OpResult) bool { return r.Journaled }) {
		journal.RequesterOf(ctx).Journaled() // Only a submission with an author has such a result.
	}
}

// Journal enters a change outside the topology into the journal, with the context's author. It doesn't wait,
// because the change is made already, and may have needed no majority.
func (m *Store) Journal(ctx context.Context, e journal.Entry) {
	author, has := m.authorOf(ctx)
	if !has {
		return
	}
	e.By = author
	journal.RequesterOf(ctx).Journaled()
	if m.recording.Add(1) > maxRecording {
		m.recording.Add(-1)
		m.OnUnrecorded(1)
		return
	}
	m.Gateways.Get(entry.Topology).Submit(&gateway.Submission{
		Ops: topology.AppendJournalEntry(raftgroup.TakeOps(), e), NoTimeout: true,
		Done: func(raftgroup.Outcome) { m.recording.Add(-1) },
	})
}

// recordPurge leaves out the purge of an empty queue, unless an operator has asked for it. Many programs purge
// their queues at each start.
func (m *Store) recordPurge(ctx context.Context, q *topology.Queue, messages uint64) {
	author, _ := m.authorOf(ctx)
	shelf, kept := topology.ShelfOf(q, journal.RemovalsShelf, author)
	if kept && (messages > 0 || author.Via == journal.ViaHTTP) {
		m.Journal(ctx, journal.Entry{Shelf: shelf, Kind: "queue.purged", Vhost: q.Vhost, Name: q.Name, Details: fmt.Sprint("messages=", messages)})
	}
}

// recordUnfinished keeps the author of a deletion that the broker may finish later, in its own name.
func (m *Store) recordUnfinished(ctx context.Context, q *topology.Queue) {
	author, _ := m.authorOf(ctx)
	if shelf, kept := topology.ShelfOf(q, journal.RemovalsShelf, author); kept {
		m.Journal(ctx, journal.Entry{Shelf: shelf, Kind: "queue.deletion.requested", Vhost: q.Vhost, Name: q.Name})
	}
}
