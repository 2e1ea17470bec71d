package beside

import (
	"fmt"
	"strings"
	"testing"
)

func (a asked) declare(queue, arguments string) {
	a.Helper()
	a.expect("PUT", "queues/%2f/"+queue, `{"durable":true,"arguments":{`+arguments+`}}`, 201, "")
}

// put creates a policy for the queues and exchanges whose names begin with a prefix.
func (a asked) put(name, prefix, definition string) {
	a.Helper()
	a.expect("PUT", "policies/%2f/"+name, fmt.Sprintf(`{"pattern":"^%s","definition":{%s}}`, prefix, definition), 201, "")
}

func TestPoliciesOfQueues(t *testing.T) {
	a := start(t)
	for _, kind := range []string{"classic", "quorum"} {
		t.Run(kind, func(t *testing.T) {
			a := asked{t, a.url, a.amqp}
			of := `"x-queue-type":"` + kind + `"`
			name := func(queue string) string { return kind + "-" + queue }

			// The new limit drops messages that are already queued.
			a.declare(name("short"), of)
			a.publish(name("short"), "1", "2", "3", "4")
			a.put(name("short"), name("short"), `"max-length":2`)
			a.has(name("short"), "3", "4")
			// The smaller limit wins, whether it comes from a policy or from an operator policy.
			a.expect("PUT", "operator-policies/%2f/"+name("cap"), `{"pattern":"^`+name("short")+`","apply-to":"queues","definition":{"max-length":1}}`, 201, "")
			a.has(name("short"), "4")
			a.become("GET", "queues/%2f/"+name("short"), "", 200, `"effective_policy_definition":{"max-length":1}`)
			a.expect("DELETE", "operator-policies/%2f/"+name("cap"), "", 204, "")
			a.expect("DELETE", "policies/%2f/"+name("short"), "", 204, "")
			a.publish(name("short"), "5", "6", "7")
			a.has(name("short"), "4", "5", "6", "7")

			// A TTL from a new policy applies only to messages that are published later.
			a.declare(name("brief"), of)
			a.publish(name("brief"), "old")
			a.put(name("brief"), name("brief"), `"message-ttl":200`)
			a.publish(name("brief"), "new")
			a.has(name("brief"), "old")

			// Dead letters use the exchange from the queue's arguments, and the routing key from the policy.
			a.declare(name("dead"), "")
			a.declare(name("kept"), of+`,"x-dead-letter-exchange":""`)
			a.put(name("kept"), name("kept"), fmt.Sprintf(`"dead-letter-exchange":"amq.fanout","dead-letter-routing-key":%q`, name("dead")))
			a.publish(name("kept"), "rejected")
			a.expect("POST", "queues/%2f/"+name("kept")+"/get", `{"count":1,"ackmode":"reject_requeue_false","encoding":"auto"}`, 200, "rejected")
			a.has(name("dead"), "rejected")
		})
	}
}

func TestPrecedenceOfPolicies(t *testing.T) {
	a := start(t)
	a.put("usual", "(?!amq\\\\.).*", `"max-length":9`)
	a.expect("PUT", "policies/%2f/limit", `{"pattern":"^q","priority":2,"definition":{"delivery-limit":3}}`, 201, "") // Does not apply to classic queues.
	a.expect("PUT", "policies/%2f/lazy", `{"pattern":"^q","priority":1,"definition":{"queue-mode":"lazy"}}`, 201, "") // Does not apply to quorum queues.
	a.declare("q-classic", "")
	a.declare("q-quorum", `"x-queue-type":"quorum"`)
	a.declare("other", "")
	for queue, policy := range map[string]string{"q-classic": "lazy", "q-quorum": "limit", "other": "usual"} {
		a.become("GET", "queues/%2f/"+queue, "", 200, `"policy":"`+policy+`"`)
	}
}

func TestPolicySetsAnAlternateExchange(t *testing.T) {
	a := start(t)
	a.expect("PUT", "exchanges/%2f/lost", `{"type":"direct","durable":true}`, 201, "")
	a.declare("found", "")
	a.expect("POST", "bindings/%2f/e/amq.fanout/q/found", `{}`, 201, "")
	a.expect("PUT", "policies/%2f/lost", `{"pattern":"^lost$","apply-to":"exchanges","definition":{"alternate-exchange":"amq.fanout"}}`, 201, "")
	a.become("POST", "exchanges/%2f/lost/publish", `{"properties":{},"routing_key":"k","payload":"x","payload_encoding":"string"}`, 200, "true")
	a.has("found", "x")
}

func TestInvalidPolicyRequestsAreRefused(t *testing.T) {
	a := start(t)
	for _, c := range []struct{ body, want string }{
		{`{}`, `[{key_missing,pattern},{key_missing,definition}]`},
		{`{"pattern":"x","definition":{}}`, `no policy provided`},
		{`{"pattern":"(","definition":{"max-length":1}}`, `pattern should be regular expression but is invalid`},
		{`{"pattern":5,"definition":{"max-length":1}}`, `pattern should be a binary but was 5`},
		{`{"pattern":"x","definition":{"max-length":1},"priority":"1"}`, `priority should be a number`},
		{`{"pattern":"x","definition":{"max-length":1},"apply-to":"foo"}`, `apply-to 'foo' unrecognised`},
		{`{"pattern":"x","definition":{"nonsense":1,"other":2}}`, `are not recognised policy settings`},
		{`{"pattern":"x","definition":{"max-length":-1}}`, `-1 is not a valid maximum length`},
		{`{"pattern":"x","definition":{"expires":0}}`, `0 is not a valid queue expiry`},
		{`{"pattern":"x","definition":{"message-ttl":5.5}}`, `5.5 is not a valid message TTL`},
		{`{"pattern":"x","definition":{"dead-letter-exchange":5}}`, `5 is not a valid dead letter exchange name`},
		{`{"pattern":"x","definition":{"ha-mode":"exactly"}}`, `takes an integer, none given`},
		{`{"pattern":"x","definition":{"ha-params":2}}`, `ha-mode must be specified`},
	} {
		if onRabbitMQ4() && strings.Contains(c.body, `"ha-`) {
			c.want = "are not recognised policy settings" // It has no mirrored classic queues.
		}
		a.expect("PUT", "policies/%2f/p", c.body, 400, c.want)
	}
	a.expect("PUT", "operator-policies/%2f/p", `{"pattern":"x","definition":{"dead-letter-exchange":"x"}}`, 400, "are not recognised policy settings")
	a.expect("GET", "policies", "", 200, "[]")
	a.expect("GET", "policies/%2f/p", "", 404, "")
	a.expect("PUT", "policies/none/p", `{"pattern":"x","definition":{"max-length":1}}`, 404, "")
}
