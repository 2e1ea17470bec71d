package topology

import (
	"cmp"
	"encoding/json"
	"errors"

	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// A parameter is a named JSON value, such as the definition of a shovel. It may have an owner: the user with whose
// rights the parameter's link runs. This file has the op for parameters without an owner; parameter_owner.go has
// the others.

// Parameters returns the cluster's parameters. The caller must not change them.
func (s *State) Parameters() *parameters.State { return s.parameters }

// putParameter stores a parameter without an owner, or deletes it.
type putParameter struct{ parameter parameters.Parameter }

func (o putParameter) apply(s *State, fx *Effects) OpResult {
	fx.noteIfTraceParameter(&o.parameter) // A parameter that defines a trace sets fx.TracesChanged.
	return s.storeParameter(&o.parameter, parameters.Stored{Value: o.parameter.Value})
}

// storeParameter puts "stored" under p's vhost, component and name. An empty stored.Value deletes the parameter. The
// parameter may define a link, so the function raises s.linkDefinitions, which tells the brokers to read the links'
// definitions again.
func (s *State) storeParameter(p *parameters.Parameter, stored parameters.Stored) OpResult {
	switch err := s.parameters.Put(p, stored); {
	case errors.Is(err, parameters.ErrNoVhost):
		return OpResult{Code: NoVhost, Name: p.Vhost}
	case errors.Is(err, parameters.ErrMissing):
		return OpResult{Code: Missing, Name: p.Name}
	case err != nil:
		return OpResult{Code: Invalid, Name: p.Name}
	}
	s.linkDefinitions++
	return OpResult{}
}

// AppendPutParameter appends an op that stores a parameter without an owner, or deletes the parameter
// if the value is empty.
func AppendPutParameter(dst []byte, p parameters.Parameter) []byte {
	return appendParameter(dst, opPutParameter, &p)
}

func appendParameter(dst []byte, code opCode, p *parameters.Parameter) []byte {
	return varint.AppendTexts(append(dst, byte(code)), p.Vhost, p.Component, p.Name, p.Value)
}

func parseParameter(r *varint.Reader) parameters.Parameter {
	return parameters.Parameter{Vhost: r.Text(), Component: r.Text(), Name: r.Text(), Value: r.Text()}
}

// ClusterName returns the configured cluster name. If none is configured, it returns the name that the cluster got
// when it was founded, or else the first broker's name. It returns "" if there are no brokers.
func (s *State) ClusterName() (name string) {
	stored := s.parameters.Global(parameters.ClusterName) // a JSON string
	if stored != "" && json.Unmarshal([]byte(stored), &name) == nil && name != "" {
		return name
	}
	if s.members != nil && len(s.members.Brokers) > 0 {
		return cmp.Or(s.members.Name, s.members.Brokers[0].Name)
	}
	return ""
}
