package topology

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// These are the kinds of links.
const (
	ShovelLink    = "shovel"
	ExchangeLink  = "exchange" // a federated exchange
	QueueLink     = "queue"    // a federated queue
	MoveLink      = "move"
	MigrationLink = "migration"
)

// These are the components of the parameters that define links.
const (
	ShovelComponent      = "shovel"
	UpstreamComponent    = "federation-upstream"
	UpstreamSetComponent = "federation-upstream-set"
	RecordComponent      = "mirrormq-move"      // reserved; older releases let users store any component
	MigrationComponent   = "mirrormq-migration" // reserved; see migration.go
)

// LinkID identifies a link: a shovel, a federation link, a move or the migration.
type LinkID struct {
	Vhost string
	Kind  string
	// Name is the name of the shovel, the move, or the federated exchange or queue.
	Name string
	// Upstream is the upstream's name for a federation link, and "" for other kinds.
	Upstream string
}

// Compare orders links by vhost, kind, name and upstream.
func (id LinkID) Compare(other LinkID) int {
	return cmp.Or(cmp.Compare(id.Vhost, other.Vhost), cmp.Compare(id.Kind, other.Kind),
		cmp.Compare(id.Name, other.Name), cmp.Compare(id.Upstream, other.Upstream))
}

// Assignment says which broker may run a link. It outlives the link's definition, even the link's
// vhost, until the broker has stopped the link.
type Assignment struct {
	Broker string
	// Number is the index of the entry that wrote the assignment. A new number restarts the link.
	Number uint64
	// Revoked tells the broker to stop the link, and then to delete the assignment.
	Revoked bool
}

// links holds the state that decides where links run.
type links struct {
	assigned  map[LinkID]Assignment
	withdrawn map[string]bool // see AppendWithdrawBroker
	// These counters rise with each change. They are local to this replica.
	definitions, assignments uint64
}

// LinksVersion returns a number that rises when the definition of a link may have changed. These
// changes count: parameters, vhosts, users, permissions, members, the format level, and the results
// of Federated with their policies. Other queues and exchanges don't count, and neither do bindings.
func (s *State) LinksVersion() uint64 { return s.links.definitions + s.access }

// AssignmentsVersion returns a number that rises when the result of Assignments or Withdrawn changes.
func (s *State) AssignmentsVersion() uint64 { return s.links.assignments }

// Assignments returns a copy of all assignments.
func (s *State) Assignments() map[LinkID]Assignment { return maps.Clone(s.links.assigned) }

// Withdrawn returns the sorted names of the brokers that take no links.
func (s *State) Withdrawn() []string { return slices.Sorted(maps.Keys(s.links.withdrawn)) }

type assignLink struct {
	id       LinkID
	replaces uint64
	next     Assignment // Number is set only in checkpoints; 0 selects the entry's index
}

func (o assignLink) apply(s *State, _ *Effects) OpResult {
	switch old, there := s.links.assigned[o.id]; {
	case old.Number != o.replaces:
		return OpResult{Code: Exists, Name: o.id.Name}
	case o.next.Broker != "":
		o.next.Number = cmp.Or(o.next.Number, s.applied)
		s.links.assigned[o.id] = o.next
	case !there:
		return OpResult{Code: Missing, Name: o.id.Name}
	default:
		delete(s.links.assigned, o.id)
	}
	s.links.assignments++
	return OpResult{}
}

// AppendAssignLink gives a link a new assignment with a new number. If broker is "", it deletes the
// assignment instead. The argument replaces is the number of the current assignment, or 0 for none.
// If that number is outdated, nothing changes, and the result is Exists.
func AppendAssignLink(dst []byte, id LinkID, replaces uint64, broker string, revoked bool) []byte {
	return assignLink{id, replaces, Assignment{Broker: broker, Revoked: revoked}}.append(dst)
}

func (o assignLink) append(dst []byte) []byte {
	dst = varint.AppendTexts(append(dst, byte(opAssignLink)), o.id.Vhost, o.id.Kind, o.id.Name, o.id.Upstream, o.next.Broker)
	return varint.AppendFlags(binary.AppendUvarint(binary.AppendUvarint(dst, o.replaces), o.next.Number), o.next.Revoked)
}

func parseAssignLink(r *varint.Reader) op {
	o := assignLink{id: LinkID{r.Text(), r.Text(), r.Text(), r.Text()}}
	o.next.Broker, o.replaces, o.next.Number = r.Text(), r.Uvarint(), r.Uvarint()
	r.Flags(&o.next.Revoked)
	return o
}

type withdrawBroker struct {
	name      string
	withdrawn bool
}

func (o withdrawBroker) apply(s *State, _ *Effects) OpResult {
	switch {
	case s.links.withdrawn[o.name] == o.withdrawn:
		return OpResult{Code: Exists, Name: o.name}
	case o.withdrawn:
		s.links.withdrawn[o.name] = true
	default:
		delete(s.links.withdrawn, o.name)
	}
	s.links.assignments++
	return OpResult{}
}

// AppendWithdrawBroker records whether a broker refuses links, as it does while it serves no clients.
func AppendWithdrawBroker(dst []byte, name string, withdrawn bool) []byte {
	return varint.AppendFlags(varint.AppendBytes(append(dst, byte(opWithdrawBroker)), name), withdrawn)
}

// checkpointLinks writes the assignments and the withdrawn brokers.
func (s *State) checkpointLinks(w *checkpointWriter) {
	for _, id := range base.Sorted(maps.Keys(s.links.assigned), LinkID.Compare) {
		w.record(assignLink{id: id, next: s.links.assigned[id]}.append(w.op))
	}
	for _, name := range s.Withdrawn() {
		w.record(AppendWithdrawBroker(w.op, name, true))
	}
}
