package topology

import (
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
)

func retain(dst []byte, key string, size int) []byte {
	return AppendRetain(dst, "/", &mqttstate.Retained{Key: key, Message: make([]byte, size)})
}

func (d *driver) expectCodes(what string, limits mqttstate.Limits, ops []byte, want ...Code) {
	d.t.Helper()
	var got []Code
	for _, r := range d.apply(AppendMQTTLimits(ops, limits)).Ops {
		got = append(got, r.Code)
	}
	if !slices.Equal(got, want) {
		d.t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func TestASubmissionEndsAtTheLimitOnRetainedMessages(t *testing.T) {
	d := newDriver(t)
	const each = 128 + 1 + 1000
	limits := mqttstate.Limits{Retained: 2 * each}
	d.expectCodes("four messages", limits, retain(retain(retain(retain(nil, "a", 1000), "b", 1000), "c", 1), "a", 0), OK, OK, Full)
	if got := d.state.MQTT().Usage(); got.Retained != 2 || got.RetainedBytes != 2*each {
		t.Errorf("the usage is %+v, want two messages that fill the limit", got)
	}
	d.apply(AppendChangeSession(nil, "/", &mqttstate.Change{Parts: mqttstate.AllParts, Session: sampleSession}))
	d.expectCodes("the holder's message", limits, retain(AppendIfHolder(nil, "/", "c", 1), "c", 1), Full)
	d.expectCodes("a former holder's message", limits, retain(AppendIfHolder(nil, "/", "c", 2), "c", 1), InUse)

	lower := mqttstate.Limits{Retained: 10}
	d.restart()
	d.expectCodes("above the limit", lower, retain(retain(retain(retain(nil, "a", 1000), "a", 999), "b", 0), "a", 1000), OK, OK, OK, Full)
	expectCode(t, "a submission without limits", d.do(retain(nil, "d", 5000)), OK)
}

func TestEachKindOfSessionHasItsOwnLimit(t *testing.T) {
	d := newDriver(t)
	limits := mqttstate.Limits{Sessions: 300}
	change := func(client string, ifHolder uint64, parts mqttstate.Parts, s mqttstate.Session) []byte {
		s.Client, s.ID = client, 1
		return AppendChangeSession(nil, "/", &mqttstate.Change{IfHolder: ifHolder, Parts: parts, Session: s})
	}
	persistent, large := mqttstate.Session{Holder: mqttstate.Holder{Expiry: 1}}, make([]byte, 100)
	d.expectCodes("a persistent session", limits, change("a", 0, mqttstate.HolderPart, persistent), OK)
	d.expectCodes("a second one", limits, change("b", 0, mqttstate.HolderPart, persistent), Full)
	d.expectCodes("a will", limits, change("a", 1, mqttstate.WillPart, mqttstate.Session{Will: large}), Full)
	d.expectCodes("subscriptions", limits, change("a", 1, mqttstate.SubscriptionsPart, mqttstate.Session{Subscriptions: large}), Full)
	d.expectCodes("flights", limits, change("a", 1, mqttstate.FlightsPart, mqttstate.Session{Flights: large}), OK)
	d.expectCodes("a new holder above the limit", limits, change("a", 1, mqttstate.HolderPart, persistent), OK)
	d.expectCodes("a clean session", limits, change("b", 0, mqttstate.HolderPart, mqttstate.Session{}), OK)
	d.expectCodes("a second one", limits, change("c", 0, mqttstate.HolderPart, mqttstate.Session{}), Full)
	d.expectCodes("a clean session that becomes persistent", limits, change("b", 1, mqttstate.HolderPart, persistent), Full)
	d.expectCodes("a deletion", limits, change("a", 1, 0, persistent), OK)
	d.expectCodes("the same afterwards", limits, change("b", 1, mqttstate.HolderPart, persistent), OK)
}

func TestTheQueuesOfSessionsHaveTheirOwnLimit(t *testing.T) {
	d := newDriver(t)
	declare := func(name string) []byte {
		d.lastID++
		return d.must(AppendDeclareQueue(nil, &Queue{ID: d.lastID, Group: 1, Vhost: "/", Name: name, Durable: true}))
	}
	bind := func(name, key string) []byte {
		return d.bind(Binding{Vhost: "/", Source: "amq.topic", Destination: name, RoutingKey: key})
	}
	own, shared := mqttstate.SessionQueues("c")[1], mqttstate.SharedQueue("$share/g/t")
	before := d.state.Size()
	d.apply(slices.Concat(declare("mqtt-subscription-1qos1"), declare("mqtt-subscription-2qos1"), declare("mqtt-subscription-3qos1")))
	d.apply(slices.Concat(declare(own), bind(own, "a")))
	const used = 4*(queueSize+23) + bindingSize + 1
	d.restart()
	if d.state.Size() != before || d.state.MQTT().SessionQueuesSize() != used {
		t.Errorf("the sizes are %d and %d, want %d and %d", d.state.Size(), d.state.MQTT().SessionQueuesSize(), before, used)
	}
	limits := mqttstate.Limits{Queues: used}
	d.expectCodes("what exists", limits, slices.Concat(declare(own), bind(own, "a")), Exists, Exists)
	d.expectCodes("a queue", limits, declare(mqttstate.SessionQueues("d")[0]), Full)
	d.expectCodes("a binding", limits, bind(own, "b"), Full)
	d.expectCodes("a queue of AMQP", limits, slices.Concat(declare("q"), bind("q", "a")), OK, OK)
	d.expectCodes("the reserve", limits, slices.Concat(declare(shared), bind(shared, "t")), OK, Full)
	for _, q := range d.state.Registry().All() {
		d.apply(AppendDeleteQueue(nil, "/", q.Name, q.ID))
	}
	if d.state.Size() != before || d.state.MQTT().SessionQueuesSize() != 0 {
		t.Errorf("the sizes are %d and %d without queues, want %d and 0", d.state.Size(), d.state.MQTT().SessionQueuesSize(), before)
	}
}
