package metadata

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/journal"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// maxRecording bounds the entries that Journal.Record lets wait for the topology's leader.
const maxRecording = 1024

// Journal owns this broker's contributions to the cluster's journal, which shows who has changed what. It adds the
// author to each change of the topology, records other changes, and writes the audit lines to the broker's log.
//
// A request's context carries a requester, which names the author. The journal keeps its entries in separate lists,
// called shelves, so that the many entries of short-lived queues can't push out the important ones.
type Journal struct {
	base.Runtime
	layout       *placement.Layout
	gateways     *base.Table[entry.GroupID, *gateway.Client]
	onUnrecorded func(n uint64) // counts the dropped entries
	recording    atomic.Int64   // the entries of Record that still wait for the leader
}

// WatchEvents sets the function that gets the changes which one gateway session has submitted. It runs on the
// topology's loop. Each broker watches only its own session. So the cluster reports each change once, and a replay
// of the log reports nothing. Nothing is reported until SetWatching. REQUIRES: the loop does not run yet.
func (m *Store) WatchEvents(session entry.SessionID, f func([]topology.Event)) {
	m.replica.watched = session
	m.replica.onEvents = f
}

// SetWatching begins or ends the reports of WatchEvents, from the next entry on.
func (m *Store) SetWatching(is bool) { m.replica.isWatching.Store(is) }

// Audit makes this broker write an audit line for each journal entry that the given gateway session causes. As with
// WatchEvents, each broker passes its own session, before the loop runs.
func (m *Store) Audit(session entry.SessionID) { m.replica.effects.Audited = session }

// audit logs entries. It runs on the topology's loop, which must not wait long. So another goroutine logs the many
// entries of a large import.
func (j *Journal) audit(entries []journal.Entry) {
	isSpawned := len(entries) >= 100 && j.Spawn(func() { j.logEntries(entries) })
	if !isSpawned {
		j.logEntries(entries)
	}
}

func (j *Journal) logEntries(entries []journal.Entry) {
	for _, e := range entries {
		level := slog.LevelInfo
		if e.Shelf == journal.TemporaryShelf {
			level = slog.LevelDebug
		}
		j.Logger.Log(context.Background(), level, "audit", "id", e.ID, "kind", e.Kind, "vhost", e.Vhost, "name", e.Name,
			"details", e.Details, "user", e.By.User, "address", e.By.Address, "via", e.By.Via)
	}
}

// authorOf returns the context's author, with this broker's name added. It returns false if there is no author.
func (j *Journal) authorOf(ctx context.Context) (author journal.Author, has bool) {
	r := journal.RequesterOf(ctx)
	if r == nil {
		return author, false
	}
	author = r.Author()
	author.Broker = j.layout.Self()
	return author, true
}

// withAuthor adds the context's author to ops.
func (j *Journal) withAuthor(ctx context.Context, ops []byte) []byte {
	if len(ops) == 0 {
		return ops
	}
	if author, has := j.authorOf(ctx); has {
		return topology.AppendAuthor(ops, author)
	}
	return ops
}

// tellJournaled tells the context's requester if the topology has entered one of its changes into the journal. The HTTP
// API otherwise records the request itself (httpserver/change.go), and the journal would have the change twice.
func tellJournaled(ctx context.Context, results []topology.OpResult) {
	if slices.ContainsFunc(results, func(r topology.OpResult) bool { return r.Journaled }) {
		journal.RequesterOf(ctx).Journaled() // Only a submission with an author has such a result.
	}
}

// Record adds a journal entry for a change that doesn't touch the topology, such as a purge. It does nothing if the
// context has no author. It doesn't wait for the entry: the change is made already, and must not fail because the
// topology lacks a majority.
func (j *Journal) Record(ctx context.Context, e journal.Entry) {
	author, has := j.authorOf(ctx)
	if !has {
		return
	}
	e.By = author
	journal.RequesterOf(ctx).Journaled() // Otherwise the HTTP API records the request too: see tellJournaled.
	if j.recording.Add(1) > maxRecording {
		j.recording.Add(-1)
		j.onUnrecorded(1)
		return
	}
	j.gateways.Get(entry.Topology).Submit(&gateway.Submission{
		Ops: topology.AppendJournalEntry(raftgroup.TakeOps(), e), NoTimeout: true,
		Done: func(raftgroup.Outcome) { j.recording.Add(-1) },
	})
}

// RecordPurge records a purge. It leaves out the purge of an empty queue, unless an operator has asked for it
// over HTTP, because many programs purge their queues at each start.
func (j *Journal) RecordPurge(ctx context.Context, q *topology.Queue, messages uint64) {
	author, _ := j.authorOf(ctx)
	// ShelfOf returns the given shelf if the queue is long-lived. It returns false if the journal ignores the
	// queue.
	shelf, kept := topology.ShelfOf(q, journal.RemovalsShelf, author)
	if kept && (messages > 0 || author.Via == journal.ViaHTTP) {
		j.Record(ctx, journal.Entry{Shelf: shelf, Kind: "queue.purged", Vhost: q.Vhost, Name: q.Name, Details: fmt.Sprint("messages=", messages)})
	}
}

// RecordUnfinishedDeletion records who has asked for a deletion that timed out. The broker may finish that deletion
// later, and the journal would then name only the broker.
func (j *Journal) RecordUnfinishedDeletion(ctx context.Context, q *topology.Queue) {
	author, _ := j.authorOf(ctx)
	if shelf, kept := topology.ShelfOf(q, journal.RemovalsShelf, author); kept {
		j.Record(ctx, journal.Entry{Shelf: shelf, Kind: "queue.deletion.requested", Vhost: q.Vhost, Name: q.Name})
	}
}
