package topology

import (
	"cmp"
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// A parameter may define a link, such as a shovel. The link runs with the rights of the parameter's owner, a user.
// An owned parameter also has a revision: the index of the log entry that stored it with its owner.
//
// The owner is set by the ops in this file, and is never encoded in the parameter's name or value. So no name or
// value that a user stored under an older release can be mistaken for an owner.

type putOwnedParameter struct {
	parameter parameters.Parameter
	revision  uint64 // set in checkpoints; 0 in the log, where the entry's index becomes the revision
}

func (o putOwnedParameter) apply(s *State, _ *Effects) OpResult {
	p := &o.parameter
	if s.users.Actor(p.Owner) == nil { // Actor also accepts owners without a user record, such as LDAP users.
		return OpResult{Code: NoUser, Name: p.Owner}
	}
	return s.storeParameter(p, parameters.Stored{Value: p.Value, Owner: p.Owner, Revision: cmp.Or(o.revision, s.applied)})
}

// AppendPutOwnedParameter is like AppendPutParameter, but also stores p.Owner. The result is NoUser if
// the owner does not exist.
func AppendPutOwnedParameter(dst []byte, p parameters.Parameter) []byte {
	if p.Owner == "" || p.Value == "" { // An empty value means a deletion, which needs no owner.
		return AppendPutParameter(dst, p)
	}
	return appendOwnedParameter(dst, &p, 0)
}

func appendOwnedParameter(dst []byte, p *parameters.Parameter, revision uint64) []byte {
	return binary.AppendUvarint(varint.AppendBytes(appendParameter(dst, opPutOwnedParameter, p), p.Owner), revision)
}

func parseOwnedParameter(r *varint.Reader) parameters.Parameter {
	p := parseParameter(r)
	p.Owner = r.Text()
	return p
}

type adoptParameter struct{ parameter parameters.Parameter }

func (o adoptParameter) apply(s *State, fx *Effects) OpResult {
	p := &o.parameter
	switch stored, there := s.parameters.Get(p); {
	case !there || stored.Value != p.Value:
		return OpResult{Code: Missing, Name: p.Name}
	case stored.Owner != "":
		return OpResult{Code: Exists, Name: p.Name}
	}
	return putOwnedParameter{parameter: *p}.apply(s, fx)
}

// AppendAdoptParameter makes p.Owner the owner of a parameter that has none, so that its link can run. The result is
// Missing if the parameter no longer has the value p.Value, and Exists if it has an owner.
func AppendAdoptParameter(dst []byte, p parameters.Parameter) []byte {
	return varint.AppendBytes(appendParameter(dst, opAdoptParameter, &p), p.Owner)
}

type deleteRevision struct {
	parameter parameters.Parameter
	revision  uint64
}

func (o deleteRevision) apply(s *State, _ *Effects) OpResult {
	if o.revision == 0 || s.parameters.Revision(o.parameter) != o.revision {
		return OpResult{Code: Missing, Name: o.parameter.Name}
	}
	return s.storeParameter(&o.parameter, parameters.Stored{}) // An empty value deletes the parameter.
}

// AppendDeleteRevision deletes the parameter with p's key if it still has the given revision. The
// check keeps a finished link, such as a shovel, from deleting a newer parameter of the same name.
func AppendDeleteRevision(dst []byte, p parameters.Parameter, revision uint64) []byte {
	p.Value = ""
	return binary.AppendUvarint(appendParameter(dst, opDeleteRevision, &p), revision)
}
