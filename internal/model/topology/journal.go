package topology

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/journal"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// The journal is the history of changes that operators read: who changed what, and when. It is divided into
// shelves. Each shelf has a size limit of its own, so that frequent changes can't push out rare ones.
//
// If a submission names its author, applying the submission also adds its changes to the journal. So the journal's
// entries need no write of their own, and no crash separates a change from its entry. No op reads the journal.

// AppendAuthor names the author of the whole submission, whose changes then enter the journal. The op has no
// result, and may stand anywhere in the submission.
func AppendAuthor(dst []byte, a journal.Author) []byte { return a.Append(append(dst, byte(opAuthor))) }

// AppendJournalEntry records a change that no other op shows. An entry without an id gets the next one, and the
// present time.
func AppendJournalEntry(dst []byte, e journal.Entry) []byte {
	return e.Append(append(dst, byte(opJournal)))
}

type addToJournal struct{ entry journal.Entry }

func (o addToJournal) apply(s *State, fx *Effects) OpResult {
	s.recorder.addEntry(o.entry, s.now, fx)
	return OpResult{}
}

// recorder owns the journal, and decides which events enter it.
type recorder struct {
	journal journal.Journal
	vhosts  vhosts // only read, to find the queue of a binding
}

// addEntry adds an entry to the journal, and also to fx if this broker has sent the submission and wants the entry
// for its audit log.
func (r *recorder) addEntry(e journal.Entry, now int64, fx *Effects) {
	r.journal.Add(e, now)
	if fx.isAuditing {
		e.ID = r.journal.Last() // Add has numbered only its own copy of e.
		fx.Journaled = append(fx.Journaled, e)
	}
}

// vhostContents counts what was deleted with a vhost. An entry for each would push all others out of the journal.
type vhostContents struct{ queues, exchanges int }

func (r *recorder) checkpoint(w *checkpointWriter) {
	for encoded := range r.journal.Encoded {
		w.record(append(append(w.op, byte(opJournal)), encoded...))
	}
}

// Journal returns a copy of the journal, which may be read while the state changes.
func (s *State) Journal() journal.Journal { return s.recorder.journal.Clone() }

// ShelfOf returns the journal's shelf for a change of a queue, or false if the journal leaves the change out. The
// parameter "usual" is the shelf that the change gets if the queue is long-lived: RemovalsShelf for a deletion or a
// purge, and DeclarationsShelf for a declaration or a binding. Short-lived queues get other shelves, so that their
// many entries can't push the important ones out.
func ShelfOf(q *Queue, usual journal.Shelf, by journal.Author) (journal.Shelf, bool) {
	switch {
	case q.IsInternal():
		return 0, false
	case isSessionQueue(q.Name): // For the queue of an MQTT session, only removals are recorded.
		return journal.TemporaryShelf, usual == journal.RemovalsShelf
	case by.Via == journal.ViaHTTP && usual == journal.RemovalsShelf: // An operator's removal always matters.
		return usual, true
	case q.Exclusive: // It comes and goes with its connection.
		return 0, false
	case !q.Durable || q.AutoDelete || strings.HasPrefix(q.Name, reservedPrefix): // The prefix marks a server-named queue.
		return journal.TemporaryShelf, true
	case by.Via == journal.ViaExpiry: // The queue was deleted because it had been unused for too long.
		return journal.ExpiriesShelf, true
	case q.Arguments["x-expires"] != nil:
		return journal.TemporaryShelf, true
	}
	return usual, true
}

func (r *recorder) shelfOf(e *Event) (journal.Shelf, bool) {
	usual := journal.DeclarationsShelf
	if e.Kind == queueDeleted || e.Kind == exchangeDeleted {
		usual = journal.RemovalsShelf
	}
	switch o := e.Object.(type) {
	case *Queue:
		return ShelfOf(o, usual, e.By)
	case *Exchange:
		if !o.Durable || o.AutoDelete {
			return journal.TemporaryShelf, true
		}
		return usual, true
	case Binding:
		if q := r.vhosts.queue(o.Vhost, o.Destination); q != nil && !o.ToExchange {
			return ShelfOf(q, usual, e.By)
		}
		return usual, true
	}
	return journal.SettingsShelf, true
}

// record enters an event into the journal, unless the journal leaves such events out.
//
// The result becomes OpResult.Journaled, which tells the HTTP API that it need not add an entry of its own for the
// request. So the result is true only for a recorded change of a setting, or a recorded removal. A declaration doesn't
// count, because it may be a mere side effect of the request.
func (r *recorder) record(e *Event, now int64, fx *Effects) bool {
	shelf, kept := r.shelfOf(e)
	if kept {
		r.addEntry(journal.Entry{Shelf: shelf, Kind: e.Kind, Vhost: e.Vhost, Name: e.Name, Details: detailsOf(e.Object), By: e.By}, now, fx)
	}
	return kept && (shelf == journal.SettingsShelf || shelf == journal.RemovalsShelf)
}

// detailsOf describes an event's object. It leaves out the value of a parameter, which may hold a secret.
func detailsOf(object any) string {
	switch o := object.(type) {
	case *Queue:
		return "type=" + o.Type + pairsOf(o.Arguments)
	case *Exchange:
		return "type=" + o.Kind + pairsOf(o.Arguments)
	case Binding:
		return fmt.Sprintf("source=%q key=%q%s", o.Source, o.RoutingKey, pairsOf(o.Arguments))
	case vhostContents:
		return fmt.Sprintf("queues=%d exchanges=%d", o.queues, o.exchanges)
	case Tags:
		return fmt.Sprintf("tags=%q", strings.Join(o, ","))
	case Vhost:
		return fmt.Sprintf("description=%q default_queue_type=%q", o.Description, o.DefaultQueueType)
	case users.Permission:
		return fmt.Sprintf("configure=%q write=%q read=%q", o.Configure, o.Write, o.Read)
	case users.TopicPermission:
		return fmt.Sprintf("exchange=%q write=%q read=%q", o.Exchange, o.Write, o.Read)
	case policies.Policy:
		details := fmt.Sprintf("pattern=%q apply-to=%s priority=%d%s", o.Pattern, o.ApplyTo, o.Priority, pairsOf(o.Definition))
		if o.Operator {
			return "operator=true " + details
		}
		return details
	case parameters.Parameter:
		if o.Component != "" {
			return "component=" + o.Component
		}
	case policies.Overrides:
		return strings.TrimSpace(pairsOf(o))
	case Limits:
		return strings.TrimSpace(pairsOf(o))
	}
	return ""
}

// pairsOf returns " key=value" for each field.
func pairsOf[V any](table map[string]V) string {
	if len(table) == 0 {
		return ""
	}
	var text []byte
	for _, key := range slices.Sorted(maps.Keys(table)) {
		text = fmt.Appendf(text, " %s=%v", key, table[key])
	}
	return string(text)
}
