package topology

import (
	"cmp"
	"encoding/binary"
	"errors"
	"maps"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// The topology's leader assigns each link to one broker, which runs it. This file has the ops that record these
// assignments. Each assignment has a number: the index of the log entry that made it.

// Links returns the assignments of links to brokers. The caller must not change them.
func (s *State) Links() *linkstate.State { return s.links }

// LinksVersion returns a number that rises when the definition of a link may have changed. These changes count:
// parameters, vhosts, users, permissions, members, the format level, and the federated exchanges and queues with
// their policies. Other queues and exchanges don't count, and neither do bindings. The counter s.access covers
// vhosts, users and permissions, and s.linkDefinitions covers the rest.
func (s *State) LinksVersion() uint64 { return s.linkDefinitions + s.access }

type assignLink struct {
	id       linkstate.LinkID
	replaces uint64
	next     linkstate.Assignment // Number is 0 in the log, where apply fills it in; a checkpoint stores it
}

func (o assignLink) apply(s *State, _ *Effects) OpResult {
	o.next.Number = cmp.Or(o.next.Number, s.applied)
	switch err := s.links.Assign(o.id, o.replaces, o.next); {
	case errors.Is(err, linkstate.ErrOutdated):
		return OpResult{Code: Exists, Name: o.id.Name}
	case err != nil: // There is no assignment to delete.
		return OpResult{Code: Missing, Name: o.id.Name}
	}
	return OpResult{}
}

// AppendAssignLink gives a link a new assignment with a new number. If broker is "", it deletes the assignment
// instead. The flag revoked tells the broker to stop the link, and then to delete the assignment. A late decision
// must not overwrite a newer one, so the parameter "replaces" must be the number of the current assignment, or 0 for
// none. If that number is outdated, nothing changes, and the result is Exists.
func AppendAssignLink(dst []byte, id linkstate.LinkID, replaces uint64, broker string, revoked bool) []byte {
	return assignLink{id, replaces, linkstate.Assignment{Broker: broker, Revoked: revoked}}.append(dst)
}

func (o assignLink) append(dst []byte) []byte {
	dst = varint.AppendTexts(append(dst, byte(opAssignLink)), o.id.Vhost, o.id.Kind, o.id.Name, o.id.Upstream, o.next.Broker)
	return varint.AppendFlags(binary.AppendUvarint(binary.AppendUvarint(dst, o.replaces), o.next.Number), o.next.Revoked)
}

func parseLinkID(r *varint.Reader) linkstate.LinkID {
	return linkstate.LinkID{Vhost: r.Text(), Kind: r.Text(), Name: r.Text(), Upstream: r.Text()}
}

func parseAssignLink(r *varint.Reader) op {
	o := assignLink{id: parseLinkID(r)}
	o.next.Broker, o.replaces, o.next.Number = r.Text(), r.Uvarint(), r.Uvarint()
	r.Flags(&o.next.Revoked)
	return o
}

type withdrawBroker struct {
	name      string
	withdrawn bool
}

func (o withdrawBroker) apply(s *State, _ *Effects) OpResult {
	if !s.links.SetWithdrawn(o.name, o.withdrawn) {
		return OpResult{Code: Exists, Name: o.name}
	}
	return OpResult{}
}

// AppendWithdrawBroker records whether a broker refuses links, as it does while it serves no clients.
func AppendWithdrawBroker(dst []byte, name string, withdrawn bool) []byte {
	return varint.AppendFlags(varint.AppendBytes(append(dst, byte(opWithdrawBroker)), name), withdrawn)
}

// checkpointLinks writes the assignments and the withdrawn brokers.
func checkpointLinks(w *checkpointWriter, links *linkstate.State) {
	assigned := links.Assignments()
	for _, id := range base.Sorted(maps.Keys(assigned), linkstate.LinkID.Compare) {
		w.record(assignLink{id: id, next: assigned[id]}.append(w.op))
	}
	for _, name := range links.Withdrawn() {
		w.record(AppendWithdrawBroker(w.op, name, true))
	}
}
