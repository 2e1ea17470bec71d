package mqttclients

import (
	"errors"
	"net/http"
	"net/url"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

var sessionScenes = []scene{
	{name: "a persistent session", play: persistentSession},
	{name: "a clean start", play: cleanStart},
	{name: "changed subscriptions", play: changedSubscriptions},
	{name: "a session that expires", play: expiringSession},
	{name: "a shared subscription", play: twoMembers},
	{name: "a deleted queue", play: deletedQueue},
	{name: "queues without a session", play: adoptedQueues},
	{name: "an operator closes a connection", play: closedByOperator},
}

func persistentSession(v *visit) {
	app := v.connect("client=@app session-expiry=999999", "present=0 !session-expiry").subscribe("@/x:1")
	device := v.connect("client=@device clean=1")
	device.publish("topic=@/x payload=first")
	id := app.expect("PUBLISH payload=first").Get("id")
	app.drop()
	device.publish("topic=@/x payload=second")
	app = v.connect("client=@app session-expiry=60", "present=1")
	app.receive("payload=first dup=1 id=" + id)
	app.receive("payload=second")
	app.send("DISCONNECT reason=0 session-expiry=0")
	app.expectEnd("")
}

func cleanStart(v *visit) {
	v.connect("client=@app session-expiry=60").subscribe("@/x:1").disconnect()
	device := v.connect("client=@device clean=1")
	device.publish("topic=@/x payload=ended")
	v.connect("client=@app session-expiry=60 clean=1", "present=0").subscribe("@/x:1").disconnect()
	device.publish("topic=@/x payload=kept")
	v.connect("client=@app session-expiry=1", "present=1").receive("payload=kept")
}

func changedSubscriptions(v *visit) {
	app := v.connect("client=@app session-expiry=60").subscribe("@/x:0").subscribe("@/y:1")
	device := v.connect("client=@device clean=1")
	device.publish("topic=@/x payload=1")
	app.receive("payload=1 qos=0")
	app.subscribe("@/x:1").unsubscribe("@/y")
	device.publish("topic=@/y payload=2")
	device.publish("topic=@/x payload=3")
	app.receive("payload=3 qos=1")
}

func expiringSession(v *visit) {
	v.connect("client=@app session-expiry=1").subscribe("@/x:1").disconnect()
	for deadline := time.Now().Add(stewardPatience); !v.isOver() && v.queueExists("mqtt-subscription-@appqos1"); {
		if time.Now().After(deadline) || v.Faults() != v.faults {
			v.interrupt("the session's queue still exists")
		}
		v.wait(time.Second)
	}
	v.connect("client=@app session-expiry=1", "present=0")
}

// queueExists asks the broker that has seen the queue's declaration.
func (v *visit) queueExists(name string) bool {
	err := v.APIAt(*v.home, http.MethodGet, "queues/%2F/"+v.fill(name), nil, nil)
	refusal, isRefused := errors.AsType[*stage.StatusError](err)
	return !isRefused || refusal.Status != http.StatusNotFound
}

func twoMembers(v *visit) {
	const filter = "$share/@/@/x"
	device := v.connect("client=@device clean=1")
	device.publish("topic=@/x retain=1 payload=retained")
	first := v.connect("client=@first session-expiry=60")
	first.send("SUBSCRIBE id=1 filter=" + filter + ":2")
	first.expect("SUBACK id=1 results=01")
	device.publish("topic=@/x payload=job")
	first.expect("PUBLISH payload=job")
	second := v.connect("client=@second session-expiry=60").subscribe(filter + ":1")
	first.unsubscribe(filter)
	second.receive("payload=job dup=1")
	second.unsubscribe(filter)
	second.send("PUBLISH id=1 qos=1 topic=@/x retain=1")
	second.expect("PUBACK id=1 reason=0x10")
}

func deletedQueue(v *visit) {
	app := v.connect("client=@app session-expiry=60").subscribe("@/x:1")
	v.api(http.MethodDelete, "queues/%2F/mqtt-subscription-@appqos1", "", nil)
	app.expectEnd("0x98")
	v.connect("client=@app session-expiry=1", "present=0")
}

func adoptedQueues(v *visit) {
	device := v.connect("client=@device clean=1")
	v.bindQueue("mqtt-subscription-@appqos1", "@.*", "{}")
	device.publish("topic=@/x payload=waiting")
	app := v.connect("client=@app session-expiry=60", "present=1")
	app.receive("topic=@/x qos=1 payload=waiting")
	app.unsubscribe("@/+")
}

func closedByOperator(v *visit) {
	app := v.connect("client=@app clean=1")
	var connections []struct {
		Name, Protocol string
		Timeout        int
		Properties     map[string]any `json:"client_properties"`
	}
	v.api(http.MethodGet, "connections", "", &connections)
	for _, c := range connections {
		if c.Properties["client_id"] == v.fill("@app") {
			v.demand(c.Protocol == "MQTT 5.0" && c.Timeout == 10, "the HTTP API lists %+v", c)
			v.api(http.MethodDelete, "connections/"+url.PathEscape(c.Name), "", nil)
		}
	}
	app.expectEnd("0x98")
}
