package management

import (
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func TestDefinitionsOfLavinMQKeepTheirPoliciesAndDelayedExchanges(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	bt.ExpectAnswer(t, b, bt.Guest, "POST", "definitions/%2f?report=true", `{"lavinmq_version":"2.0.0",
"policies":[{"name":"jobs","pattern":"^j","priority":1,"definition":{"delivery-limit":3,"dead-letter-exchange":"dead"}},
  {"name":"only","pattern":"^o","priority":1,"definition":{"delivery-limit":3}},{"name":"low","pattern":"","definition":{"max-length":1}}],
"exchanges":[{"name":"later","type":"x-delayed-exchange","arguments":{"x-delayed-type":"topic"}}],
"queues":[{"name":"j"},{"name":"o"},{"name":"jq","arguments":{"x-queue-type":"quorum"}}]}`, 200, "only quorum queues keep it")
	for queue, want := range map[string]string{
		"j": `{"dead-letter-exchange":"dead"}`, "o": `{"queue-version":2}`, "jq": `{"dead-letter-exchange":"dead","delivery-limit":3}`,
	} {
		bt.ExpectAnswer(t, b, bt.Guest, "GET", "queues/%2f/"+queue+"?columns=effective_policy_definition", "", 200, want)
	}
	bt.Must(t, c.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, amqp091.Table{"x-delayed-type": "topic"}))
	bt.Must(t, c.ExchangeDeclare("later", "topic", true, false, false, false, amqp091.Table{"x-delayed-exchange": true}))
	bt.Request(t, b, bt.Guest, "PUT", "exchanges/%2f/later", `{"type":"topic","durable":true}`, 400)
}

func TestAnImportWarnsOfDeadLettersThatPassADelayedExchange(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	done := bt.Decode[apitypes.Imported](t, bt.Request(t, b, bt.Guest, "POST", "definitions/%2f?report=true", `{
"policies":[{"name":"p","pattern":"^p","definition":{"dead-letter-exchange":"front"}}],
"exchanges":[{"name":"later","type":"x-delayed-message","arguments":{"x-delayed-type":"fanout"}},{"name":"middle","type":"fanout"},
  {"name":"front","type":"direct","arguments":{"alternate-exchange":"middle"}},{"name":"plain","type":"fanout"}],
"bindings":[{"source":"middle","destination":"later","destination_type":"exchange"},
  {"source":"later","destination":"middle","destination_type":"exchange"},{"source":"later","destination":"plain","destination_type":"exchange"}],
"queues":[{"name":"a","arguments":{"x-dead-letter-exchange":"later"}},{"name":"b","arguments":{"x-dead-letter-exchange":"later"}},
  {"name":"c","arguments":{"x-dead-letter-exchange":"plain"}}]}`, 200))
	const text = " in '/': dead letters pass the delayed exchange 'later' without a delay, " +
		"so retries would not pause: use delayed retry, which mirrormq policy set turns on with --retry and --retry-min: " +
		`see "Retries" in the manual`
	if got, want := strings.Join(done.Warnings, "\n"), "queues[0] 'a'"+text+"\npolicies[0] 'p'"+text; got != want {
		t.Errorf("the warnings are %q, want %q", got, want)
	}
}
