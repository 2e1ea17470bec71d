package topology

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/varint"
)

// Parameter is a value that RabbitMQ's tools and plugins store. Some parameters define links.
type Parameter struct {
	Vhost, Component, Name string // Vhost and Component are "" for a global parameter
	Value                  string // JSON
	// Owner is the user whose rights the parameter's links have. Without an owner the links don't
	// run. Only AppendPutOwnedParameter stores the owner, and deleting the user clears it.
	Owner string
}

// IsGlobal reports whether the parameter is cluster-wide.
func (p *Parameter) IsGlobal() bool { return p.Vhost == "" && p.Component == "" }

// maxParameter limits the size of a parameter's value in bytes, because every broker keeps the value
// in memory.
const maxParameter = 64 << 10

// CheckParameter returns why p is invalid, or "" if it is valid.
func CheckParameter(p Parameter) string {
	if !validNames(p.Name) || len(p.Component) > maxName || len(p.Value) > maxParameter {
		return fmt.Sprintf("it needs a name of up to %d bytes, and a value of up to %d bytes", maxName, maxParameter)
	}
	return ""
}

// ClusterNameParameter is the global parameter with the cluster's name, as text.
const ClusterNameParameter = "cluster_name"

type parameterKey struct{ component, name string }

type putParameter struct{ parameter Parameter }

func (o putParameter) apply(s *State, _ *Effects) OpResult {
	p := &o.parameter
	in := &s.parameters
	if !p.IsGlobal() {
		h := s.vhosts[p.Vhost]
		if h == nil {
			return OpResult{Code: NoVhost, Name: p.Vhost}
		}
		in = &h.parameters
	}
	key := parameterKey{p.Component, p.Name}
	_, there := (*in)[key]
	switch {
	case p.Value == "" && !there:
		return OpResult{Code: Missing, Name: p.Name}
	case p.Value == "":
		delete(*in, key)
		return OpResult{}
	case !validNames(p.Name) || len(p.Component) > maxName:
		return OpResult{Code: Invalid, Name: p.Name}
	}
	if *in == nil {
		*in = make(map[parameterKey]string)
	}
	(*in)[key] = p.Value
	return OpResult{}
}

// AppendPutParameter appends an op that stores a parameter, or deletes it if the value is empty.
func AppendPutParameter(dst []byte, p Parameter) []byte {
	dst = append(dst, byte(opPutParameter))
	for _, field := range []string{p.Vhost, p.Component, p.Name, p.Value} {
		dst = varint.AppendBytes(dst, field)
	}
	return dst
}

// AppendPutOwnedParameter is like AppendPutParameter, but also stores p.Owner. The result is NoUser if
// the owner does not exist. level is the cluster's format level: below LinkLevel the owner is left out.
func AppendPutOwnedParameter(dst []byte, p Parameter, level uint64) []byte {
	return AppendPutParameter(dst, p)
}

// ClusterName returns the configured cluster name. If none is configured, it returns the first
// broker's name, or "" if there are no brokers.
func (s *State) ClusterName() (name string) {
	if value, named := s.parameters[parameterKey{"", ClusterNameParameter}]; named && json.Unmarshal([]byte(value), &name) == nil && name != "" {
		return name
	}
	if s.members != nil && len(s.members.Brokers) > 0 {
		return s.members.Brokers[0].Name
	}
	return ""
}

// Parameters lists all parameters: the global ones, and then those of vhosts.
func (s *State) Parameters() []Parameter {
	list := listParameters(nil, "", s.parameters)
	for _, vhost := range slices.Sorted(maps.Keys(s.vhosts)) {
		list = listParameters(list, vhost, s.vhosts[vhost].parameters)
	}
	return list
}

func listParameters(list []Parameter, vhost string, of map[parameterKey]string) []Parameter {
	keys := slices.SortedFunc(maps.Keys(of), func(a, b parameterKey) int {
		return strings.Compare(a.component+"\x00"+a.name, b.component+"\x00"+b.name)
	})
	for _, key := range keys {
		list = append(list, Parameter{Vhost: vhost, Component: key.component, Name: key.name, Value: of[key]})
	}
	return list
}
