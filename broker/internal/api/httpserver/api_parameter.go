package httpserver

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/shovels"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/traces"
)

// parameterHandlers serves runtime parameters and global parameters.
type parameterHandlers struct {
	*local
	limitsAPI *limitsHandlers
	policyAPI *policyHandlers
}

// These parameter components get special handling, as do the components that define links.
// Parameters of any other component are only stored.
const (
	policyComponent  = "policy" // can't be set as a parameter
	operatorPolicies = "operator_policy"
	vhostLimits      = "vhost-limits" // one per vhost, named vhostLimitsName
	vhostLimitsName  = "limits"
)

func (s *parameterHandlers) parameterRoutes() []route {
	list := onGet(s.parameters)
	return []route{
		{"parameters", policymaking, list},
		{"parameters/*", policymaking, list},
		{"parameters/*/*", policymaking, list},
		{"parameters/*/*/*", policymaking, managed(s.parameter, s.putParameter, s.deleteParameter)},
		{"global-parameters", policymaking, onGet(s.globalParameters)},
		{"global-parameters/*", policymaking, managed(s.globalParameter, s.putGlobalParameter, s.deleteGlobalParameter)},
	}
}

func newParameterView(p *parameters.Parameter) apitypes.Parameter {
	return apitypes.Parameter{Value: json.RawMessage(p.Value), Vhost: p.Vhost, Component: p.Component, Name: p.Name}
}

// parameterView returns the view function for a request. Only administrators see the secrets in URIs, unless
// they ask for ?hide_secrets=true.
func parameterView(r *http.Request) func(*parameters.Parameter) apitypes.Parameter {
	if viewerOf(r).has(administrating) && r.URL.Query().Get("hide_secrets") != "true" {
		return newParameterView
	}
	return func(p *parameters.Parameter) apitypes.Parameter {
		shown := *p
		shown.Value = links.HideSecrets(shown)
		return newParameterView(&shown)
	}
}

// allParameters returns the parameters of all vhosts. As in RabbitMQ, the list includes limits and
// operator policies. It omits the parameters that describe moves of messages, so that an import of
// definitions does not repeat a move.
func (s *parameterHandlers) allParameters() []parameters.Parameter {
	list := filter(read(s.topology, allParameters), func(p *parameters.Parameter) bool {
		return p.Vhost != "" && p.Component != "" && !p.IsHidden()
	})
	for of, limits := range read(s.topology, allLimits) {
		if !of.User {
			list = append(list, parameters.Parameter{Vhost: of.Name, Component: vhostLimits, Name: vhostLimitsName, Value: string(marshal(limits))})
		}
	}
	for _, p := range read(s.topology, (*topology.State).Policies) {
		if p.Operator {
			list = append(list, parameters.Parameter{Vhost: p.Vhost, Component: operatorPolicies, Name: p.Name, Value: string(marshal(newPolicyRequest(&p)))})
		}
	}
	base.SortStable(list, func(a, b parameters.Parameter) int {
		return cmp.Or(cmp.Compare(a.Vhost, b.Vhost), cmp.Compare(a.Component, b.Component), cmp.Compare(a.Name, b.Name))
	})
	return list
}

// parameters lists parameters, optionally filtered by component and vhost.
func (s *parameterHandlers) parameters(w http.ResponseWriter, r *http.Request, args []string) {
	if len(args) > 1 && !s.checkVhost(w, r, args[1]) {
		return
	}
	mayAccess := viewerOf(r).cachedMayAccess()
	list := filter(s.allParameters(), func(p *parameters.Parameter) bool {
		return (len(args) == 0 || p.Component == args[0]) && (len(args) < 2 || p.Vhost == args[1]) && mayAccess(p.Vhost)
	})
	writeList(w, r, list, func(p *parameters.Parameter) string { return p.Name }, parameterView(r))
}

func (s *parameterHandlers) parameter(w http.ResponseWriter, r *http.Request, args []string) {
	if !s.checkVhost(w, r, args[1]) {
		return
	}
	if p := withKey(s.allParameters(), parameters.Parameter{Component: args[0], Vhost: args[1], Name: args[2]}); checkFound(w, p != nil) {
		writeObject(w, r, parameterView(r)(p))
	}
}

// mayChange reports whether the requesting user may change p, and writes the error response if not.
// Only an administrator may change limits and operator policies. The dedicated routes for limits
// and operator policies have the same rule.
func (s *parameterHandlers) mayChange(w http.ResponseWriter, r *http.Request, p parameters.Parameter) bool {
	if (p.Component == vhostLimits || p.Component == operatorPolicies) && !viewerOf(r).has(administrating) {
		refuse(w, refusals[administrating])
		return false
	}
	return s.checkVhost(w, r, p.Vhost)
}

func (s *parameterHandlers) putParameter(w http.ResponseWriter, r *http.Request, args []string) {
	p := parameters.Parameter{Component: args[0], Vhost: args[1], Name: args[2]}
	if !s.mayChange(w, r, p) {
		return
	}
	value, ok := decodeValue(w, r)
	if !ok {
		return
	}
	p.Value = string(value)
	if links.IsComponent(p.Component) {
		p.Owner = viewerOf(r).owner()
		if stored := withKey(s.allParameters(), p); stored != nil && r.URL.Query().Get("keep_secrets") == "true" {
			p.Value = links.KeepSecrets(p, *stored)
		}
	}
	parsed, problem := parseParameter(p)
	if !checkValid(w, cmp.Or(linkProblem(p, viewerOf(r)), problem)) {
		return
	}
	s.change(w, r, "parameter put over http", p.Component+" "+p.Name, func(r *http.Request) (bool, error) {
		switch p.Component {
		case operatorPolicies:
			return s.policyAPI.keepPolicy(r.Context(), parsed.policy)
		case vhostLimits:
			created := withKey(s.allParameters(), p) == nil
			return created, s.limitsAPI.putLimits(r.Context(), parsed.limits)
		}
		return s.keepParameter(r.Context(), parsed.plain)
	})
}

// linkProblem returns why the viewer may not put a parameter that defines links, or "".
func linkProblem(p parameters.Parameter, v *viewer) string {
	if p.Component == parameters.RecordComponent {
		return "moves may not be set using this method"
	}
	if p.Component == traces.Component {
		return "traces may not be set using this method"
	}
	if p.Component == parameters.MigrationComponent {
		return "a migration may not be set using this method"
	}
	if problem := cmp.Or(links.CheckNotHidden(p), links.Check(p, v.has(administrating)), links.CheckOwner(p, v.id)); problem != "" {
		return invalid(problem)
	}
	return ""
}

// parsedParameter is the object that a parameter stands for. The parameter's component decides which field is set.
type parsedParameter struct {
	policy policies.Policy
	limits definitions.Limits
	plain  parameters.Parameter // with a compact value
}

// parseParameter parses a parameter, or returns why neither a PUT nor an import may store it.
func parseParameter(p parameters.Parameter) (parsed parsedParameter, problem string) {
	switch p.Component {
	case policyComponent:
		return parsed, "policies may not be set using this method" // RabbitMQ uses this text.
	case operatorPolicies:
		var body policyRequest
		if err := json.Unmarshal([]byte(p.Value), &body); err != nil {
			return parsed, describeJSONError(err)
		}
		parsed.policy, problem = body.policy()
		parsed.policy.Vhost, parsed.policy.Name, parsed.policy.Operator = p.Vhost, p.Name, true
		return parsed, problem
	case vhostLimits:
		values, ok := decodeLimits([]byte(p.Value))
		if p.Name != vhostLimitsName {
			return parsed, "the parameter that holds a vhost's limits must be named " + vhostLimitsName
		} else if !ok {
			return parsed, invalid("limits not a list " + p.Value)
		}
		given, problem := parseLimits(topology.LimitOf{Name: p.Vhost}, values)
		parsed.limits = noLimits(p.Vhost) // Omitted limits are removed.
		maps.Copy(parsed.limits.Most, given.Most)
		return parsed, problem
	case parameters.UpstreamComponent:
		problem = upstreamProblem(&p)
	}
	var compact bytes.Buffer
	if json.Compact(&compact, []byte(p.Value)) != nil {
		problem = cmp.Or(problem, "its value is missing")
	}
	p.Value = compact.String()
	return parsedParameter{plain: p}, problem
}

// noLimits returns the change that removes all limits of a vhost.
func noLimits(vhost string) definitions.Limits {
	return definitions.Limits{Of: topology.LimitOf{Name: vhost}, Most: map[string]*int64{topology.MaxConnections: nil, topology.MaxQueues: nil}}
}

// upstreamProblem returns why the uri of a federation upstream is invalid, or "". No release has
// stored an upstream with an invalid uri, so an import may refuse such an upstream.
func upstreamProblem(p *parameters.Parameter) string {
	var value struct{ URI any }
	if err := json.Unmarshal([]byte(p.Value), &value); err != nil {
		return invalid(describeJSONError(err))
	}
	list, isList := value.URI.([]any)
	if !isList {
		list = []any{value.URI}
	}
	for i, one := range list {
		text, isText := one.(string)
		if u, err := url.Parse(text); !isText || err != nil || (u.Scheme != "amqp" && u.Scheme != "amqps") {
			// Don't include the URI in the error: any part of a malformed URI may be the password.
			return invalid(fmt.Sprintf("uri should be an AMQP URI (amqp://… or amqps://…), or a list of them: number %d is not", i+1))
		}
	}
	return ""
}

// keepParameter creates or updates a plain parameter, with its owner.
func (s *parameterHandlers) keepParameter(ctx context.Context, p parameters.Parameter) (created bool, err error) {
	if problem := parameters.Check(p); problem != "" {
		return false, apitypes.Invalid("parameter %q: %s", p.Name, problem)
	}
	creates := withKey(read(s.topology, allParameters), p) == nil
	created, err = s.submit(ctx, edit{ops: topology.AppendPutOwnedParameter(nil, p), creates: creates})
	if err == nil && p.Owner == "" && p.Component != "" {
		s.logger.Warn("a parameter was stored, but has no effect in MirrorMQ", "component", p.Component, "name", p.Name, "vhost", p.Vhost)
	}
	return created, err
}

func (s *parameterHandlers) deleteParameter(w http.ResponseWriter, r *http.Request, args []string) {
	p := parameters.Parameter{Component: args[0], Vhost: args[1], Name: args[2]}
	if !s.mayChange(w, r, p) {
		return
	}
	s.change(w, r, "parameter deleted over http", p.Component+" "+p.Name, func(r *http.Request) (bool, error) {
		switch {
		case withKey(s.allParameters(), p) == nil:
			return false, apitypes.ErrNotFound
		case p.Component == operatorPolicies:
			return s.submit(r.Context(), edit{ops: topology.AppendDeletePolicy(nil, p.Vhost, p.Name, true)})
		case p.Component == vhostLimits:
			return false, s.limitsAPI.putLimits(r.Context(), noLimits(p.Vhost))
		}
		return s.submit(r.Context(), edit{ops: shovels.AppendDelete(nil, p)})
	})
}

func newGlobalParameterView(p *parameters.Parameter) apitypes.GlobalParameter {
	return apitypes.GlobalParameter{Name: p.Name, Value: json.RawMessage(p.Value)}
}

// These two global parameters always exist, as in RabbitMQ.
const clusterNameParameter, clusterIDParameter = parameters.ClusterName, "internal_cluster_id"

// keptGlobalParameters returns the global parameters that were set explicitly.
func (s *parameterHandlers) keptGlobalParameters() []parameters.Parameter {
	return filter(read(s.topology, allParameters), (*parameters.Parameter).IsGlobal)
}

func (s *parameterHandlers) listGlobalParameters() []parameters.Parameter {
	list, cluster := s.keptGlobalParameters(), s.broker.Cluster()
	for _, p := range []parameters.Parameter{
		{Name: clusterNameParameter, Value: string(marshal(cluster.ClusterName))},
		{Name: clusterIDParameter, Value: string(marshal(cluster.PermanentID()))},
	} {
		if withKey(list, p) == nil {
			list = append(list, p)
		}
	}
	base.Sort(list, func(a, b parameters.Parameter) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

func (s *parameterHandlers) globalParameters(w http.ResponseWriter, r *http.Request, _ []string) {
	writeList(w, r, s.listGlobalParameters(), func(p *parameters.Parameter) string { return p.Name }, newGlobalParameterView)
}

func (s *parameterHandlers) globalParameter(w http.ResponseWriter, r *http.Request, args []string) {
	if p := withKey(s.listGlobalParameters(), parameters.Parameter{Name: args[0]}); checkFound(w, p != nil) {
		writeObject(w, r, newGlobalParameterView(p))
	}
}

// mayChangeGlobal is like mayChange, for a global parameter. Only an administrator decides on the format level, because
// its rise can't be undone.
func mayChangeGlobal(w http.ResponseWriter, r *http.Request, name string) bool {
	if name == parameters.HeldFormatLevel && !viewerOf(r).has(administrating) {
		refuse(w, refusals[administrating])
		return false
	}
	return true
}

func (s *parameterHandlers) putGlobalParameter(w http.ResponseWriter, r *http.Request, args []string) {
	if !mayChangeGlobal(w, r, args[0]) {
		return
	}
	value, ok := decodeValue(w, r)
	if !ok {
		return
	}
	if parsed, problem := parseParameter(parameters.Parameter{Name: args[0], Value: string(value)}); checkValid(w, problem) {
		s.change(w, r, "global parameter put over http", args[0], func(r *http.Request) (bool, error) {
			return s.keepParameter(r.Context(), parsed.plain)
		})
	}
}

func (s *parameterHandlers) deleteGlobalParameter(w http.ResponseWriter, r *http.Request, args []string) {
	if !mayChangeGlobal(w, r, args[0]) {
		return
	}
	ops := topology.AppendPutParameter(nil, parameters.Parameter{Name: args[0]}) // An empty value deletes.
	s.apply(w, r, "global parameter deleted over http", args[0], edit{ops: ops})
}
