package parameters

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/objects"
)

// These are the errors of State.Put.
var (
	ErrNoVhost = errors.New("parameters: no such vhost")
	ErrMissing = errors.New("parameters: nothing to delete")
	ErrInvalid = errors.New("parameters: invalid name or component")
)

// State owns all parameters of a cluster.
type State struct {
	global    table
	migration table // holds one parameter, the record that defines a migration; nil unless one runs
	vhosts    map[string]table
}

// table holds the parameters of one vhost, or the global ones.
type table map[parameterKey]Stored

// parameterKey identifies a parameter within its table. The component is the parameter's kind, such as "shovel".
type parameterKey struct{ component, name string }

func (p *Parameter) key() parameterKey { return parameterKey{p.Component, p.Name} }

// Stored is a parameter without its key. Owner is the user with whose rights the parameter's link runs, or "".
type Stored struct {
	Value, Owner string
	// Revision is the index of the entry that stored the owner. Invariant: it is 0 without an owner.
	Revision uint64
}

// New returns a state without parameters and vhosts.
func New() *State { return &State{global: make(table), vhosts: make(map[string]table)} }

// AddVhost lets a new vhost have parameters.
func (s *State) AddVhost(name string) { s.vhosts[name] = make(table) }

// DeleteVhost deletes a vhost with its parameters.
func (s *State) DeleteVhost(name string) { delete(s.vhosts, name) }

// tableOf returns the table that holds p, or nil if p's vhost does not exist. For the migration's record, it
// returns nil unless a migration runs.
func (s *State) tableOf(p *Parameter) table {
	// The global table also holds those of the brokers' own parameters (RecordComponent) that have no vhost. They
	// describe the shovels from a broker's configuration, and how far each has read its source stream.
	if p.IsGlobal() || (p.Vhost == "" && p.Component == RecordComponent) {
		return s.global
	}
	if p.Vhost == "" && p.key() == migrationKey {
		return s.migration
	}
	return s.vhosts[p.Vhost]
}

// Get returns the parameter with p's key, if there is one.
func (s *State) Get(p *Parameter) (Stored, bool) {
	stored, there := s.tableOf(p)[p.key()]
	return stored, there
}

// Put stores a parameter under p's key, or deletes the parameter if stored.Value is "".
func (s *State) Put(p *Parameter, stored Stored) error {
	in := s.tableOf(p)
	_, there := in[p.key()]
	switch {
	case in == nil:
		return ErrNoVhost
	case stored.Value == "" && !there:
		return ErrMissing
	case stored.Value == "":
		delete(in, p.key())
	case !objects.ValidName(p.Name) || len(p.Component) > objects.MaxName:
		return ErrInvalid
	default:
		in[p.key()] = stored
	}
	return nil
}

// Revision returns a number that changes whenever the parameter with p's key is stored again or gets
// an owner. It returns 0 if the parameter is missing or has no owner.
func (s *State) Revision(p Parameter) uint64 { return s.tableOf(&p)[p.key()].Revision }

// Disown removes the owner from each parameter whose owner is selected, which stops the parameter's links. O(vhosts
// + parameters).
func (s *State) Disown(selected func(owner string) bool) {
	s.eachTable(func(in table) {
		for key, p := range in {
			if selected(p.Owner) {
				in[key] = Stored{Value: p.Value}
			}
		}
	})
}

// Size returns the number of parameters, and the bytes of their values and owners. O(vhosts + parameters).
func (s *State) Size() (count, bytes int64) {
	s.eachTable(func(in table) {
		for _, p := range in {
			count++
			bytes += int64(len(p.Value) + len(p.Owner))
		}
	})
	return count, bytes
}

func (s *State) eachTable(visit func(table)) {
	visit(s.global)
	visit(s.migration)
	for _, in := range s.vhosts {
		visit(in)
	}
}

// OfVhost lists a vhost's parameters, sorted by component and name.
func (s *State) OfVhost(name string) []Parameter { return listParameters(nil, name, s.vhosts[name]) }

// Global returns the JSON of a global parameter, or "".
func (s *State) Global(name string) string {
	return s.global[parameterKey{"", name}].Value
}

// All lists all parameters except the migration's record: the global ones, and then those of vhosts.
func (s *State) All() []Parameter {
	list := listParameters(nil, "", s.global)
	for _, vhost := range slices.Sorted(maps.Keys(s.vhosts)) {
		list = listParameters(list, vhost, s.vhosts[vhost])
	}
	return list
}

func listParameters(list []Parameter, vhost string, of table) []Parameter {
	keys := base.Sorted(maps.Keys(of), func(a, b parameterKey) int {
		return strings.Compare(a.component+"\x00"+a.name, b.component+"\x00"+b.name)
	})
	for _, key := range keys {
		list = append(list, Parameter{Vhost: vhost, Component: key.component, Name: key.name, Value: of[key].Value, Owner: of[key].Owner})
	}
	return list
}
