package httpserver

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// policyHandlers serves policies and operator policies.
type policyHandlers struct {
	*local
}

// policyRoutes returns the routes for policies or for operator policies. Both have the same form.
func (s *policyHandlers) policyRoutes(path string, operator bool, need right) []route {
	with := func(h func(http.ResponseWriter, *http.Request, policyPath)) handler {
		return func(w http.ResponseWriter, r *http.Request, args []string) {
			if s.checkPath(w, r, args) {
				path := slices.Concat(args, []string{"", ""})
				h(w, r, policyPath{operator, path[0], path[1]})
			}
		}
	}
	list := onGet(with(s.policies))
	return []route{
		{path, managing, list},
		{path + "/*", managing, list},
		{path + "/*/*", need, managed(with(s.policy), with(s.putPolicy), with(s.deletePolicy))},
	}
}

// policyPath selects policies by the vhost and name in a request's path.
type policyPath struct {
	operator    bool
	vhost, name string // "" for all
}

func (at policyPath) has(p *policies.Policy) bool {
	return p.Operator == at.operator && (at.vhost == "" || p.Vhost == at.vhost) && (at.name == "" || p.Name == at.name)
}

// what returns the kind of policy, for use in log lines.
func (at policyPath) what() string {
	if at.operator {
		return "operator policy"
	}
	return "policy"
}

func newPolicyView(p *policies.Policy) apitypes.Policy {
	return apitypes.Policy{
		Vhost: p.Vhost, Name: p.Name, Pattern: p.Pattern, ApplyTo: p.ApplyTo, Definition: jsonTable(p.Definition), Priority: p.Priority,
	}
}

func (s *policyHandlers) policies(w http.ResponseWriter, r *http.Request, at policyPath) {
	mayAccess := viewerOf(r).cachedMayAccess()
	list := filter(read(s.topology, (*topology.State).Policies), func(p *policies.Policy) bool { return at.has(p) && mayAccess(p.Vhost) })
	type marked struct {
		apitypes.Policy
		FormerRules bool `json:"former_rules,omitempty"`
	}
	asked := r.URL.Query().Get("former_rules") == "true" // RabbitMQ's tools would print a field that they don't know.
	writeList(w, r, list, func(p *policies.Policy) string { return p.Name }, func(p *policies.Policy) marked {
		return marked{newPolicyView(p), asked && p.HasFormerRules()}
	})
}

func (s *policyHandlers) policy(w http.ResponseWriter, r *http.Request, at policyPath) {
	if list := filter(read(s.topology, (*topology.State).Policies), at.has); checkFound(w, len(list) > 0) {
		writeObject(w, r, newPolicyView(&list[0]))
	}
}

// policyRequest is a policy in the body of a PUT or in a definitions file.
type policyRequest struct {
	Pattern    any        `json:"pattern"`
	Definition *arguments `json:"definition"`
	Priority   any        `json:"priority"`
	ApplyTo    *string    `json:"apply-to"`
}

// newPolicyRequest returns the request that would create p.
func newPolicyRequest(p *policies.Policy) policyRequest {
	definition := arguments(p.Definition)
	return policyRequest{p.Pattern, &definition, p.Priority, &p.ApplyTo}
}

// policy returns the requested policy. If the policy is invalid, the second result is RabbitMQ's
// error text.
func (p *policyRequest) policy() (wanted policies.Policy, problem string) {
	var missing []string
	if p.Pattern == nil {
		missing = append(missing, "{key_missing,pattern}")
	}
	if p.Definition == nil {
		missing = append(missing, "{key_missing,definition}")
	}
	if missing != nil {
		return wanted, "[" + strings.Join(missing, ",") + "]"
	}
	text, isText := p.Pattern.(string)
	priority, isNumber := p.Priority.(float64)
	switch {
	case !isText:
		return wanted, invalid("pattern should be a binary but was " + string(marshal(p.Pattern)))
	case p.Priority != nil && !isNumber:
		return wanted, invalid("priority should be a number, actually was " + string(marshal(p.Priority)))
	case priority != float64(int64(priority)):
		return wanted, invalid("priority should be an integer, actually was " + string(marshal(p.Priority)))
	}
	wanted = policies.Policy{Pattern: text, Definition: amqp.Table(*p.Definition), Priority: int64(priority), ApplyTo: "all"}
	if p.ApplyTo != nil {
		wanted.ApplyTo = *p.ApplyTo
	}
	return wanted, ""
}

// invalid formats a validation error for a parameter or policy as RabbitMQ does.
func invalid(reason string) string { return "Validation failed\n\n" + reason + "\n" }

// requested reads the policy in a request's body. If the body is invalid, it answers the request.
func (at policyPath) requested(w http.ResponseWriter, r *http.Request) (p policies.Policy, ok bool) {
	var body policyRequest
	if !decode(w, r, &body) {
		return p, false
	}
	p, problem := body.policy()
	p.Vhost, p.Name, p.Operator = at.vhost, at.name, at.operator
	return p, checkValid(w, problem)
}

// policyOps validates a policy, gives it the current rules, and returns the op that stores it.
func policyOps(t Topology, p *policies.Policy) ([]byte, error) {
	if problem := policies.Check(p); problem != "" {
		return nil, apitypes.Invalid("%s", invalid(problem))
	}
	switch problem := read(t, func(now *topology.State) string { return topology.CheckQuorumSetting(now, p.Definition) }); {
	case problem == "":
	case read(t, (*topology.State).FormatLevel) < topology.QuorumPolicyLevel: // The policy itself is valid.
		return nil, apitypes.Refused("%s", problem)
	default:
		return nil, apitypes.Invalid("%s", invalid(problem))
	}
	p.Revise()
	ops, err := topology.AppendPutPolicy(nil, p)
	if err != nil {
		return nil, apitypes.Invalid("%w", err)
	}
	return ops, nil
}

// keepPolicy creates or replaces a policy.
func (s *policyHandlers) keepPolicy(ctx context.Context, p policies.Policy) (created bool, err error) {
	ops, err := policyOps(s.topology, &p)
	if err != nil {
		return false, err
	}
	created, err = s.submit(ctx, edit{ops: ops, creates: withKey(read(s.topology, (*topology.State).Policies), p) == nil})
	if without := p.WithoutEffect(); err == nil && without != "" {
		s.logger.Warn("a policy has settings that have no effect in MirrorMQ", "policy", p.Name, "vhost", p.Vhost, "settings", without)
	}
	return created, err
}

func (s *policyHandlers) putPolicy(w http.ResponseWriter, r *http.Request, at policyPath) {
	if p, ok := at.requested(w, r); ok {
		s.change(w, r, at.what()+" put over http", at.vhost+" "+at.name, func(r *http.Request) (bool, error) {
			return s.keepPolicy(r.Context(), p)
		}, "pattern", p.Pattern, "definition", p.Definition)
	}
}

func (s *policyHandlers) deletePolicy(w http.ResponseWriter, r *http.Request, at policyPath) {
	ops := topology.AppendDeletePolicy(nil, at.vhost, at.name, at.operator)
	s.apply(w, r, at.what()+" deleted over http", at.vhost+" "+at.name, edit{ops: ops})
}
