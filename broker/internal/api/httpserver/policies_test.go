package httpserver

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestPolicyRoutesCheckUserRights(t *testing.T) {
	f := newFake()
	f.addUser("maker", "policymaker", "/")
	f.addUser("looker", "management", "/")
	f.addUser("stranger", "policymaker")
	s := newServer(f)
	const (
		body = `{"pattern":"^q","definition":{"max-length":5,"overflow":"drop-head"},"priority":2,"apply-to":"queues"}`
		view = `{"vhost":"/","name":"p","pattern":"^q","apply-to":"queues","definition":{"max-length":5,"overflow":"drop-head"},"priority":2}`
	)
	play(t, s, "maker", []exchange{
		{"PUT", "policies/%2f/p", body, 201, ""},
		{"PUT", "policies/%2f/p", body, 204, ""},
		{"POST", "policies/%2f/p/losses", body, 200, "[]"},
		{"GET", "policies/%2f/p", "", 200, view},
		{"PUT", "operator-policies/%2f/p", body, 401, "Not administrator user"},
	})
	play(t, s, "looker", []exchange{
		{"GET", "policies", "", 200, "[" + view + "]"},
		{"PUT", "policies/%2f/p", body, 401, "Not policymaker user"},
		{"DELETE", "policies/%2f/p", "", 401, "Not policymaker user"},
	})
	play(t, s, "stranger", []exchange{
		{"GET", "policies", "", 200, "[]"},
		{"POST", "policies/%2f/p/losses", body, 401, "access virtual host"},
		{"PUT", "policies/%2f/p", body, 401, "access virtual host"},
	})
	play(t, s, "guest", []exchange{
		{"PUT", "operator-policies/%2f/p", body, 201, ""},
		{"GET", "operator-policies/%2f", "", 200, "[" + view + "]"},
		{"DELETE", "operator-policies/%2f/p", "", 204, ""},
		{"GET", "operator-policies", "", 200, "[]"},
		{"DELETE", "policies/%2f/p", "", 204, ""},
		{"DELETE", "policies/%2f/p", "", 404, nothing},
	})
}

func TestPoliciesWithFormerRulesAreMarkedOnlyOnRequest(t *testing.T) {
	f := newFake()
	old := policies.Policy{Vhost: "/", Name: "p", ApplyTo: "all", Definition: amqp.Table{"overflow": "drop-head"}}
	op, _ := topology.AppendPutPolicy(nil, &old)
	f.must(op)
	play(t, newServer(f), "guest", []exchange{
		{"GET", "policies", "", 200, `"priority":0}]`},
		{"GET", "policies?former_rules=true", "", 200, `"priority":0,"former_rules":true}]`},
		{"PUT", "policies/%2f/p", `{"pattern":"","definition":{"overflow":"drop-head"},"priority":1}`, 204, ""},
		{"GET", "policies?former_rules=true", "", 200, `"priority":1}]`},
	})
}
