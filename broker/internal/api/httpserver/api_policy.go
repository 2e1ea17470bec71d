package httpserver

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/tables"
)

// policyRoutes returns the routes for policies or for operator policies. Both have the same form.
func (s *Server) policyRoutes(path string, operator bool, need right) []route {
	with := func(h func(http.ResponseWriter, *http.Request, policyPath)) handler {
		return func(w http.ResponseWriter, r *http.Request, args []string) {
			at := policyPath{operator: operator}
			if len(args) > 0 {
				if at.vhost = args[0]; !s.checkVhost(w, r, at.vhost) {
					return
				}
			}
			if len(args) > 1 {
				at.name = args[1]
			}
			h(w, r, at)
		}
	}
	list := map[string]handler{http.MethodGet: with(s.policies)}
	return []route{
		{path, managing, list},
		{path + "/*", managing, list},
		{path + "/*/*", need, map[string]handler{
			http.MethodGet: with(s.policy), http.MethodPut: with(s.putPolicy), http.MethodDelete: with(s.deletePolicy),
		}},
		{path + "/*/*/losses", need, map[string]handler{http.MethodPost: s.limiters.reads.limitAPI(with(s.policyLosses))}},
	}
}

// policyPath selects policies by the vhost and name in a request's path.
type policyPath struct {
	operator    bool
	vhost, name string // "" for all
}

func (at policyPath) has(p *topology.Policy) bool {
	return p.Operator == at.operator && (at.vhost == "" || p.Vhost == at.vhost) && (at.name == "" || p.Name == at.name)
}

// what returns the kind of policy, for use in log lines.
func (at policyPath) what() string {
	if at.operator {
		return "operator policy"
	}
	return "policy"
}

func newPolicyView(p *topology.Policy) apitypes.Policy {
	return apitypes.Policy{
		Vhost: p.Vhost, Name: p.Name, Pattern: p.Pattern, ApplyTo: p.ApplyTo, Definition: jsonTable(p.Definition), Priority: p.Priority,
	}
}

func (s *Server) policies(w http.ResponseWriter, r *http.Request, at policyPath) {
	mayAccess := viewerOf(r).cachedMayAccess()
	list := filter(s.config.Source.Policies(), func(p *topology.Policy) bool { return at.has(p) && mayAccess(p.Vhost) })
	slices.SortFunc(list, func(a, b topology.Policy) int {
		return cmp.Or(cmp.Compare(a.Vhost, b.Vhost), cmp.Compare(a.Name, b.Name))
	})
	writeList(w, r, list, func(p *topology.Policy) string { return p.Name }, newPolicyView)
}

func (s *Server) policy(w http.ResponseWriter, r *http.Request, at policyPath) {
	list := filter(s.config.Source.Policies(), at.has)
	if len(list) == 0 {
		notFound(w)
		return
	}
	writeObject(w, r, newPolicyView(&list[0]))
}

// policyRequest is a policy in the body of a PUT or in a definitions file.
type policyRequest struct {
	Pattern    any        `json:"pattern"`
	Definition *arguments `json:"definition"`
	Priority   any        `json:"priority"`
	ApplyTo    *string    `json:"apply-to"`
}

// newPolicyRequest returns the request that would create p.
func newPolicyRequest(p *topology.Policy) policyRequest {
	definition := arguments(p.Definition)
	return policyRequest{p.Pattern, &definition, p.Priority, &p.ApplyTo}
}

// policy returns the requested policy. If the policy is invalid, the second result is RabbitMQ's
// error text.
func (p *policyRequest) policy() (wanted topology.Policy, problem string) {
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
	wanted = topology.Policy{Pattern: text, Definition: tables.Convert[amqp.Table](*p.Definition), Priority: int64(priority), ApplyTo: "all"}
	if p.ApplyTo != nil {
		wanted.ApplyTo = *p.ApplyTo
	}
	return wanted, ""
}

// invalid formats a validation error for a parameter or policy as RabbitMQ does.
func invalid(reason string) string { return "Validation failed\n\n" + reason + "\n" }

// requested reads the policy in a request's body. If the body is invalid, it answers the request.
func (at policyPath) requested(w http.ResponseWriter, r *http.Request) (p topology.Policy, ok bool) {
	var body policyRequest
	if !decode(w, r, &body) {
		return p, false
	}
	p, problem := body.policy()
	if problem != "" {
		badRequest(w, problem)
	}
	p.Vhost, p.Name, p.Operator = at.vhost, at.name, at.operator
	return p, problem == ""
}

func (s *Server) putPolicy(w http.ResponseWriter, r *http.Request, at policyPath) {
	if p, ok := at.requested(w, r); ok {
		s.change(w, r, at.what()+" put over http", at.vhost+" "+at.name, func(r *http.Request) (bool, error) {
			return s.config.Source.PutPolicy(r.Context(), p)
		})
	}
}

func (s *Server) policyLosses(w http.ResponseWriter, r *http.Request, at policyPath) {
	p, ok := at.requested(w, r)
	if !ok {
		return
	}
	if losses, err := s.config.Source.PolicyLosses(p); err != nil {
		s.answerFailure(r.Context(), w, err)
	} else {
		writeJSON(w, notNil(losses))
	}
}

func (s *Server) deletePolicy(w http.ResponseWriter, r *http.Request, at policyPath) {
	s.change(w, r, at.what()+" deleted over http", at.vhost+" "+at.name, func(r *http.Request) (bool, error) {
		return false, s.config.Source.DeletePolicy(r.Context(), at.vhost, at.name, at.operator)
	})
}
