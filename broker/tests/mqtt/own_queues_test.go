package mqtt

import (
	"strconv"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

func TestPoliciesSpareTheHubAndGovernPersistentSessions(t *testing.T) {
	b := start(t)
	b.put("policies/%2f/all", `{"pattern":".*","definition":{"max-length":2}}`)
	b.put("operator-policies/%2f/all", `{"pattern":".*","definition":{"max-length-bytes":1000}}`)
	s := b.clean().Subscribe("t:1")
	b.connect(persistent + "c").Subscribe("t:1").Disconnect()
	a := b.amqp()
	bt.Must(t, a.Tx()) // The messages of a transaction reach a queue at once.
	var payloads []string
	for i := range 3000 { // That is more than the hub's consumer takes at a time.
		payload := strconv.Itoa(i)
		payloads = append(payloads, payload)
		a.Send("amq.topic", "t", amqp091.Publishing{Body: []byte(payload), DeliveryMode: amqp091.Persistent})
	}
	bt.Must(t, a.TxCommit())
	b.expectOnly(s, "t", strings.Join(payloads, " "))
	b.awaitMessages("c", 2, 0)
	b.expectPolicyOnlyOn(queueOf("c"))
}

// expectPolicyOnlyOn checks that there are two queues, and that only the named one has a policy.
func (b served) expectPolicyOnlyOn(governed string) {
	b.t.Helper()
	b.awaitQueues("", 2)
	for _, q := range bt.Get[[]struct{ Name, Policy string }](b.t, b.Broker, "queues") {
		if (q.Policy != "") != (q.Name == governed) {
			b.t.Errorf("%s has the policy %q, want a policy only for %s", q.Name, q.Policy, governed)
		}
	}
}

func TestAQueueLimitSparesTheBrokersOwnQueues(t *testing.T) {
	b := start(t)
	b.put("vhost-limits/%2f/max-queues", `{"value":0}`)
	b.expectOnly(b.clean().Subscribe("t:1"), "t", "")
	a := b.amqp()
	a.DeclareExchange("recent", "x-recent-history")
	_, err := a.Consume("amq.rabbitmq.reply-to", "", true, false, false, false, nil)
	bt.Must(t, err)
	b.put("vhost-limits/%2f/max-queues", `{"value":1}`)
	a.Declare("first", nil)
	if _, err := a.QueueDeclare("mqtt-hub-forged", false, false, true, false, nil); err == nil {
		t.Error("a client has declared a second queue, want a refusal")
	}
}

// A shovel's queue outlasts an outage, so an operator must be able to limit it, whatever its name is.
func TestPoliciesGovernTheQueueOfAShovelUnderEitherName(t *testing.T) {
	for prefix, configure := range map[string]string{"mirrormq.shovel.": ".*", "amq.gen-": "^(amq.gen|out)"} {
		t.Run(prefix, func(t *testing.T) {
			b := start(t)
			b.put("policies/%2f/limit", `{"pattern":"^`+prefix+`","definition":{"max-length":2}}`)
			b.amqp().Declare("out", nil)
			b.put("permissions/%2f/guest", `{"configure":"`+configure+`","write":".*","read":".*"}`)
			b.put("parameters/shovel/%2f/s", `{"value":{"src-uri":"amqp://","src-exchange":"amq.topic","src-exchange-key":"#","dest-uri":"amqp://","dest-queue":"out"}}`)
			b.awaitQueues(prefix, 1)
			for _, q := range bt.Get[[]struct{ Name string }](t, b.Broker, "queues") {
				if q.Name != "out" {
					b.expectPolicyOnlyOn(q.Name)
				}
			}
		})
	}
}
