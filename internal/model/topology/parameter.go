package topology

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/migrationstate"
	"github.com/mirrormq/mirrormq/internal/model/traces"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// Parameter is a value that RabbitMQ's tools and plugins store. Some parameters define links.
type Parameter struct {
	Vhost, Component, Name string // Vhost and Component are "" for a global parameter
	Value                  string // JSON
	// Owner names a user. The parameter's links run with that user's rights, and don't run without an
	// owner. Only AppendPutOwnedParameter stores the owner, and deleting the user clears this field.
	Owner string
}

// IsGlobal reports whether the parameter is cluster-wide.
func (p *Parameter) IsGlobal() bool { return p.Vhost == "" && p.Component == "" }

// IsHidden reports whether the broker keeps the parameter for its own work. Lists, definitions and backups omit it.
func (p *Parameter) IsHidden() bool {
	return p.Component == RecordComponent || p.Component == traces.Component
}

// maxParameter limits the size of a parameter's value in bytes, because every broker keeps the value
// in memory.
const maxParameter = 64 << 10

// CheckParameter returns why p is invalid, or "" if it is valid.
func CheckParameter(p Parameter) string {
	if !validName(p.Name) || len(p.Component) > maxName || len(p.Value) > maxParameter {
		return fmt.Sprintf("it needs a name of up to %d bytes, and a value of up to %d bytes", maxName, maxParameter)
	}
	return ""
}

// ClusterNameParameter is the global parameter with the cluster's name, as text.
const ClusterNameParameter = "cluster_name"

type parameterKey struct{ component, name string }

// storedParameter is a parameter without its key.
type storedParameter struct {
	value, owner string
	// revision is the index of the entry that stored the owner. Invariant: it is 0 without an owner.
	revision uint64
}

// parametersOf returns the map that holds p, or nil if p's vhost does not exist.
func (s *State) parametersOf(p *Parameter) map[parameterKey]storedParameter {
	if p.IsGlobal() || (p.Vhost == "" && p.Component == RecordComponent) { // Static shovels and their positions have no vhost.
		return s.parameters
	}
	if p.Vhost == "" && p.Component == MigrationComponent && p.Name == migrationstate.RecordName && s.progress.Fence != "" {
		return s.migration
	}
	if h := s.vhosts[p.Vhost]; h != nil {
		return h.parameters
	}
	return nil
}

func (p *Parameter) key() parameterKey { return parameterKey{p.Component, p.Name} }

// putParameter stores a parameter without an owner, or deletes it.
type putParameter struct{ parameter Parameter }

func (o putParameter) apply(s *State, fx *Effects) OpResult {
	fx.noteParameter(&o.parameter)
	return s.storeParameter(&o.parameter, storedParameter{value: o.parameter.Value})
}

func (s *State) storeParameter(p *Parameter, stored storedParameter) OpResult {
	in := s.parametersOf(p)
	_, there := in[p.key()]
	switch {
	case in == nil:
		return OpResult{Code: NoVhost, Name: p.Vhost}
	case stored.value == "" && !there:
		return OpResult{Code: Missing, Name: p.Name}
	case stored.value == "":
		delete(in, p.key())
	case !validName(p.Name) || len(p.Component) > maxName:
		return OpResult{Code: Invalid, Name: p.Name}
	default:
		in[p.key()] = stored
	}
	s.links.definitions++
	return OpResult{}
}

// AppendPutParameter appends an op that stores a parameter without an owner, or deletes the parameter
// if the value is empty.
func AppendPutParameter(dst []byte, p Parameter) []byte {
	return appendParameter(dst, opPutParameter, &p)
}

func appendParameter(dst []byte, code opCode, p *Parameter) []byte {
	return varint.AppendTexts(append(dst, byte(code)), p.Vhost, p.Component, p.Name, p.Value)
}

func parseParameter(r *varint.Reader) Parameter {
	return Parameter{Vhost: r.Text(), Component: r.Text(), Name: r.Text(), Value: r.Text()}
}

// ClusterName returns the configured cluster name. If none is configured, it returns the first
// broker's name, or "" if there are no brokers.
func (s *State) ClusterName() (name string) {
	if stored, named := s.parameters[parameterKey{"", ClusterNameParameter}]; named && json.Unmarshal([]byte(stored.value), &name) == nil && name != "" {
		return name
	}
	if s.members != nil && len(s.members.Brokers) > 0 {
		return s.members.Brokers[0].Name
	}
	return ""
}

// GlobalParameter returns the JSON of a global parameter, or "".
func (s *State) GlobalParameter(name string) string {
	return s.parameters[parameterKey{"", name}].value
}

// Parameters lists all parameters: the global ones, and then those of vhosts.
func (s *State) Parameters() []Parameter {
	list := listParameters(nil, "", s.parameters)
	for _, vhost := range slices.Sorted(maps.Keys(s.vhosts)) {
		list = listParameters(list, vhost, s.vhosts[vhost].parameters)
	}
	return list
}

func listParameters(list []Parameter, vhost string, of map[parameterKey]storedParameter) []Parameter {
	keys := base.Sorted(maps.Keys(of), func(a, b parameterKey) int {
		return strings.Compare(a.component+"\x00"+a.name, b.component+"\x00"+b.name)
	})
	for _, key := range keys {
		list = append(list, Parameter{Vhost: vhost, Component: key.component, Name: key.name, Value: of[key].value, Owner: of[key].owner})
	}
	return list
}
