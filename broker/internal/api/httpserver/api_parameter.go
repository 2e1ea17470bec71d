package httpserver

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// These parameter components get special handling, as do the components that define links.
// Parameters of any other component are only stored.
const (
	policyComponent  = "policy" // can't be set as a parameter
	operatorPolicies = "operator_policy"
	vhostLimits      = "vhost-limits" // one per vhost, named vhostLimitsName
	vhostLimitsName  = "limits"
)

func (s *Server) parameterRoutes() []route {
	list := map[string]handler{http.MethodGet: s.parameters}
	globals := map[string]handler{http.MethodGet: s.globalParameters}
	return []route{
		{"parameters", policymaking, list},
		{"parameters/*", policymaking, list},
		{"parameters/*/*", policymaking, list},
		{"parameters/*/*/*", policymaking, map[string]handler{
			http.MethodGet: s.parameter, http.MethodPut: s.putParameter, http.MethodDelete: s.deleteParameter,
		}},
		{"global-parameters", policymaking, globals},
		{"global-parameters/*", policymaking, map[string]handler{
			http.MethodGet: s.globalParameter, http.MethodPut: s.putGlobalParameter, http.MethodDelete: s.deleteGlobalParameter,
		}},
	}
}

func newParameterView(p *topology.Parameter) apitypes.Parameter {
	return apitypes.Parameter{Value: json.RawMessage(p.Value), Vhost: p.Vhost, Component: p.Component, Name: p.Name}
}

// parameterView returns the view function for a request. Only administrators see the secrets in URIs.
func parameterView(r *http.Request) func(*topology.Parameter) apitypes.Parameter {
	if viewerOf(r).has(administrating) {
		return newParameterView
	}
	return func(p *topology.Parameter) apitypes.Parameter {
		shown := *p
		shown.Value = links.HideSecrets(shown)
		return newParameterView(&shown)
	}
}

// allParameters returns the parameters of all vhosts. As in RabbitMQ, the list includes limits and
// operator policies. It omits the parameters that describe moves of messages, so that an import of
// definitions does not repeat a move.
func (s *Server) allParameters() []topology.Parameter {
	list := filter(s.config.Source.Parameters(), func(p *topology.Parameter) bool {
		return p.Vhost != "" && p.Component != "" && p.Component != topology.MoveComponent
	})
	for of, limits := range s.config.Source.Limits() {
		if !of.User {
			list = append(list, topology.Parameter{Vhost: of.Name, Component: vhostLimits, Name: vhostLimitsName, Value: string(marshal(limits))})
		}
	}
	for _, p := range s.config.Source.Policies() {
		if p.Operator {
			list = append(list, topology.Parameter{Vhost: p.Vhost, Component: operatorPolicies, Name: p.Name, Value: string(marshal(newPolicyRequest(&p)))})
		}
	}
	slices.SortStableFunc(list, func(a, b topology.Parameter) int {
		return cmp.Or(cmp.Compare(a.Vhost, b.Vhost), cmp.Compare(a.Component, b.Component), cmp.Compare(a.Name, b.Name))
	})
	return list
}

// parameters lists parameters, optionally filtered by component and vhost.
func (s *Server) parameters(w http.ResponseWriter, r *http.Request, args []string) {
	if len(args) > 1 && !s.checkVhost(w, r, args[1]) {
		return
	}
	mayAccess := viewerOf(r).cachedMayAccess()
	list := filter(s.allParameters(), func(p *topology.Parameter) bool {
		return (len(args) == 0 || p.Component == args[0]) && (len(args) < 2 || p.Vhost == args[1]) && mayAccess(p.Vhost)
	})
	writeList(w, r, list, func(p *topology.Parameter) string { return p.Name }, parameterView(r))
}

func (s *Server) findParameter(at topology.Parameter) *topology.Parameter {
	list := s.allParameters()
	i := slices.IndexFunc(list, func(p topology.Parameter) bool {
		return p.Component == at.Component && p.Vhost == at.Vhost && p.Name == at.Name
	})
	if i < 0 {
		return nil
	}
	return &list[i]
}

func (s *Server) parameter(w http.ResponseWriter, r *http.Request, args []string) {
	if !s.checkVhost(w, r, args[1]) {
		return
	}
	if p := s.findParameter(topology.Parameter{Component: args[0], Vhost: args[1], Name: args[2]}); p != nil {
		writeObject(w, r, parameterView(r)(p))
	} else {
		notFound(w)
	}
}

// mayChange reports whether the requesting user may change p, and writes the error response if not.
// Only an administrator may change limits and operator policies. The dedicated routes for limits
// and operator policies have the same rule.
func (s *Server) mayChange(w http.ResponseWriter, r *http.Request, p topology.Parameter) bool {
	if (p.Component == vhostLimits || p.Component == operatorPolicies) && !viewerOf(r).has(administrating) {
		refuse(w, refusals[administrating])
		return false
	}
	return s.checkVhost(w, r, p.Vhost)
}

func (s *Server) putParameter(w http.ResponseWriter, r *http.Request, args []string) {
	p := topology.Parameter{Component: args[0], Vhost: args[1], Name: args[2]}
	if !s.mayChange(w, r, p) {
		return
	}
	value, ok := decodeValue(w, r)
	if !ok {
		return
	}
	if p.Value = string(value); links.IsComponent(p.Component) {
		p.Owner = viewerOf(r).owner()
		if stored := s.findParameter(p); stored != nil && r.URL.Query().Get("keep_secrets") == "true" {
			p.Value = links.KeepSecrets(p, *stored)
		}
	}
	if problem := cmp.Or(linkProblem(p, viewerOf(r)), parameterProblem(&p)); problem != "" {
		badRequest(w, problem)
		return
	}
	s.change(w, r, "parameter put over http", p.Component+" "+p.Name, func(r *http.Request) (bool, error) {
		return s.keepParameter(r.Context(), p)
	})
}

// linkProblem returns why the viewer may not put a parameter that defines links, or "".
func linkProblem(p topology.Parameter, v *viewer) string {
	if p.Component == topology.MoveComponent {
		return "moves may not be set using this method"
	}
	if p.Component == topology.MigrationComponent {
		return "a migration may not be set using this method"
	}
	if problem := cmp.Or(links.CheckNotHidden(p), links.Check(p, v.has(administrating))); problem != "" {
		return invalid(problem)
	}
	return ""
}

// parameterProblem returns why neither a PUT nor an import may store the parameter, or "".
func parameterProblem(p *topology.Parameter) string {
	switch p.Component {
	case policyComponent:
		return "policies may not be set using this method" // RabbitMQ uses this text.
	case operatorPolicies:
		_, problem := parameterPolicy(p)
		return problem
	case vhostLimits:
		_, problem := parameterLimits(p)
		return problem
	case topology.UpstreamComponent:
		return upstreamProblem(p)
	}
	return ""
}

// upstreamProblem returns why the uri of a federation upstream is invalid, or "". No release has
// stored an upstream with an invalid uri, so an import may refuse such an upstream.
func upstreamProblem(p *topology.Parameter) string {
	var value struct{ URI any }
	if err := json.Unmarshal([]byte(p.Value), &value); err != nil {
		return invalid(err.Error())
	}
	list, isList := value.URI.([]any)
	if !isList {
		list = []any{value.URI}
	}
	for i, one := range list {
		text, isText := one.(string)
		if u, err := url.Parse(text); !isText || err != nil || u.Scheme != "amqp" && u.Scheme != "amqps" {
			// Don't include the URI in the error: any part of a malformed URI may be the password.
			return invalid(fmt.Sprintf("uri should be an AMQP URI (amqp://… or amqps://…), or a list of them: number %d is not", i+1))
		}
	}
	return ""
}

// parameterPolicy parses the parameter as an operator policy.
func parameterPolicy(p *topology.Parameter) (wanted topology.Policy, problem string) {
	var body policyRequest
	if err := json.Unmarshal([]byte(p.Value), &body); err != nil {
		return wanted, err.Error()
	}
	wanted, problem = body.policy()
	wanted.Vhost, wanted.Name, wanted.Operator = p.Vhost, p.Name, true
	return wanted, problem
}

// parameterLimits parses the parameter as a vhost's limits.
func parameterLimits(p *topology.Parameter) (change map[string]*int64, problem string) {
	if p.Name != vhostLimitsName {
		return nil, "the parameter that holds a vhost's limits must be named " + vhostLimitsName
	}
	values, ok := decodeLimits([]byte(p.Value))
	if !ok {
		return nil, invalid("limits not a list " + p.Value)
	}
	change, problem = parseLimits(topology.LimitOf{Name: p.Vhost}, values)
	for _, name := range limitNames[false] { // Omitted limits are removed.
		if _, named := change[name]; !named && problem == "" {
			change[name] = nil
		}
	}
	return change, problem
}

// keepParameter stores p as a policy, as limits or as a plain parameter. REQUIRES: p is valid.
func (s *Server) keepParameter(ctx context.Context, p topology.Parameter) (created bool, err error) {
	switch p.Component {
	case operatorPolicies:
		policy, _ := parameterPolicy(&p)
		return s.config.Source.PutPolicy(ctx, policy)
	case vhostLimits:
		created = s.findParameter(p) == nil
		change, _ := parameterLimits(&p)
		return created, s.config.Source.PutLimits(ctx, topology.LimitOf{Name: p.Vhost}, change)
	}
	var compact bytes.Buffer
	if err := json.Compact(&compact, []byte(p.Value)); err != nil {
		return false, fmt.Errorf("%w: value: %w", apitypes.ErrInvalid, err)
	}
	p.Value = compact.String()
	return s.config.Source.PutParameter(ctx, p)
}

func (s *Server) deleteParameter(w http.ResponseWriter, r *http.Request, args []string) {
	p := topology.Parameter{Component: args[0], Vhost: args[1], Name: args[2]}
	if !s.mayChange(w, r, p) {
		return
	}
	s.change(w, r, "parameter deleted over http", p.Component+" "+p.Name, func(r *http.Request) (bool, error) {
		switch {
		case s.findParameter(p) == nil:
			return false, apitypes.ErrNotFound
		case p.Component == operatorPolicies:
			return false, s.config.Source.DeletePolicy(r.Context(), p.Vhost, p.Name, true)
		case p.Component == vhostLimits:
			p.Value = "{}"
			_, err := s.keepParameter(r.Context(), p)
			return false, err
		}
		return false, s.config.Source.DeleteParameter(r.Context(), p)
	})
}

func newGlobalParameterView(p *topology.Parameter) apitypes.GlobalParameter {
	return apitypes.GlobalParameter{Name: p.Name, Value: json.RawMessage(p.Value)}
}

// These two global parameters always exist, as in RabbitMQ.
const clusterNameParameter, clusterIDParameter = "cluster_name", "internal_cluster_id"

// keptGlobalParameters returns the global parameters that were set explicitly.
func (s *Server) keptGlobalParameters() []topology.Parameter {
	return filter(s.config.Source.Parameters(), func(p *topology.Parameter) bool { return p.Vhost == "" })
}

func (s *Server) listGlobalParameters() []topology.Parameter {
	list, cluster := s.keptGlobalParameters(), s.config.Source.Cluster()
	for _, p := range []topology.Parameter{
		{Name: clusterNameParameter, Value: string(marshal(cluster.ClusterName))},
		{Name: clusterIDParameter, Value: string(marshal(cluster.PermanentID()))},
	} {
		if !slices.ContainsFunc(list, func(kept topology.Parameter) bool { return kept.Name == p.Name }) {
			list = append(list, p)
		}
	}
	slices.SortFunc(list, func(a, b topology.Parameter) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

func (s *Server) globalParameters(w http.ResponseWriter, r *http.Request, _ []string) {
	writeList(w, r, s.listGlobalParameters(), func(p *topology.Parameter) string { return p.Name }, newGlobalParameterView)
}

func (s *Server) globalParameter(w http.ResponseWriter, r *http.Request, args []string) {
	list := filter(s.listGlobalParameters(), func(p *topology.Parameter) bool { return p.Name == args[0] })
	if len(list) == 0 {
		notFound(w)
		return
	}
	writeObject(w, r, newGlobalParameterView(&list[0]))
}

func (s *Server) putGlobalParameter(w http.ResponseWriter, r *http.Request, args []string) {
	value, ok := decodeValue(w, r)
	if !ok {
		return
	}
	s.change(w, r, "global parameter put over http", args[0], func(r *http.Request) (bool, error) {
		return s.keepParameter(r.Context(), topology.Parameter{Name: args[0], Value: string(value)})
	})
}

func (s *Server) deleteGlobalParameter(w http.ResponseWriter, r *http.Request, args []string) {
	s.change(w, r, "global parameter deleted over http", args[0], func(r *http.Request) (bool, error) {
		return false, s.config.Source.DeleteParameter(r.Context(), topology.Parameter{Name: args[0]})
	})
}
