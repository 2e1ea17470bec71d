package mqttclients

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// A scene shows that a message doesn't come by publishing a later one, which must come next.
var messageScenes = []scene{
	{name: "retained messages", play: retainedMessages},
	{name: "options of subscriptions", play: subscriptionOptions},
	{name: "messages that expire", play: expiringMessages},
	{name: "topic aliases", play: topicAliases},
	{name: "properties", play: messageProperties},
	{name: "dots and dollars in topics", play: oddTopics},
	{name: "the client's limits", play: clientLimits},
	{name: "repeated packets of QoS 2", play: repeatedPackets},
	{name: "WebSocket and version 3.1", play: oldAndWebClients},
	{name: "messages from AMQP", play: fromAMQP},
	{name: "messages to AMQP", play: toAMQP},
}

func retainedMessages(v *visit) {
	device := v.connect("client=@device clean=1")
	device.publish("topic=@/hall/light retain=1 payload=off")
	device.publish("topic=@/hall/light retain=1 payload=on")
	device.publish("topic=@/yard/light retain=1 payload=on")
	device.publish("topic=@/yard/light retain=1")
	app := v.connect("client=@app clean=1").subscribe("@/+/light:1")
	app.receive("topic=@/hall/light retain=1 qos=1 payload=on")
	device.publish("topic=@/hall/light retain=1")
	app.receive("topic=@/hall/light retain=0 payload=")
	late := v.connect("client=@late clean=1").subscribe("@/#:0")
	device.publish("topic=@/end payload=end")
	late.receive("topic=@/end qos=0")
}

func subscriptionOptions(v *visit) {
	const noLocal, keepsRetainWithoutRetained = "0x05", "0x29" // both with QoS 1
	device := v.connect("client=@device clean=1").subscribe("@/state:" + noLocal)
	device.publish("topic=@/state retain=1 payload=old")
	app := v.connect("client=@app clean=1").subscribe("@/state:" + keepsRetainWithoutRetained)
	device.publish("topic=@/state retain=1 payload=new")
	app.receive("retain=1 payload=new")
	app.unsubscribe("@/state")
	app.publish("topic=@/state retain=1")
	device.receive("topic=@/state payload=")
	app.send("UNSUBSCRIBE id=1 filter=@/state")
	app.expect("UNSUBACK id=1 results=11")
}

func expiringMessages(v *visit) {
	device := v.connect("client=@device clean=1")
	device.publish("topic=@/short retain=1 expiry=1 payload=short")
	device.publish("topic=@/long retain=1 expiry=600 payload=long")
	device.send("PUBLISH id=1 qos=1 topic=@/nobody")
	device.expect("PUBACK id=1 reason=0x10")
	v.wait(1500 * time.Millisecond)
	app := v.open(way{atHome: true}).login("client=@app clean=1").subscribe("@/short:1")
	if v.Faults() != v.faults {
		v.interrupt("the broker's clock may have stood")
	}
	p := app.subscribe("@/long:1").receive("payload=long")
	v.demand(p.Number("expiry") > 500 && p.Number("expiry") < 600, "got %v, want the rest of its 600 s", p)
}

func topicAliases(v *visit) {
	app := v.connect("client=@app clean=1 alias-maximum=1").subscribe("@/#:1")
	device := v.connect("client=@device clean=1", "alias-maximum=16")
	device.publish("topic=@/a alias=16 payload=1")
	device.publish("alias=16 payload=2")
	device.publish("topic=@/b alias=16 payload=3")
	app.receive("topic=@/a alias=1 payload=1")
	app.receive("topic= alias=1 payload=2")
	app.receive("topic=@/b !alias payload=3")
}

func messageProperties(v *visit) {
	const properties = "format=1 content-type=text/plain response=@/reply correlation=7 property=a:1 property=a:2"
	app := v.connect("client=@app clean=1")
	app.send("SUBSCRIBE id=1 subscription=11 filter=@/+:0", "SUBSCRIBE id=2 subscription=22 filter=@/#:1")
	app.expect("SUBACK id=1 results=00")
	app.expect("SUBACK id=2 results=01")
	old := v.open(way{version: v311}).login("client=@old clean=1").subscribe("@/ask:1")
	v.connect("client=@device clean=1").publish("topic=@/ask payload=hello " + properties)
	app.receive("qos=1 payload=hello subscription=11 subscription=22 " + properties)
	old.receive("topic=@/ask payload=hello")
}

func oddTopics(v *visit) {
	slashed := v.connect("client=@slashed clean=1").subscribe("+/@/a:1")
	dotted := v.connect("client=@dotted clean=1").subscribe("+/@.a:1")
	device := v.connect("client=@device clean=1")
	device.publish("topic=$system/@/a payload=hidden")
	device.publish("topic=plain/@.a payload=shown")
	device.publish("topic=plain/@/a payload=slash")
	device.publish("topic=plain/@.a payload=last")
	slashed.receive("topic=plain/@/a payload=slash")
	dotted.receive("topic=plain/@.a payload=shown")
	dotted.receive("topic=plain/@.a payload=last")
}

func clientLimits(v *visit) {
	app := v.connect("client=@app session-expiry=60 receive-maximum=1 maximum-size=200").subscribe("@/x:1")
	device := v.connect("client=@device clean=1")
	device.publish("topic=@/x payload=" + strings.Repeat("x", 200))
	device.publish("topic=@/x payload=first")
	device.publish("topic=@/x payload=second")
	first := app.expect("PUBLISH payload=first")
	app.send("UNSUBSCRIBE id=1 filter=@/unused")
	app.expect("UNSUBACK id=1") // The second message waits for the window.
	app.send("PUBACK reason=0x80 id=" + first.Get("id"))
	app.receive("payload=second")
}

func repeatedPackets(v *visit) {
	app := v.connect("client=@app clean=1").subscribe("@/x:1")
	session := stage.Pick(v.Actor, []struct{ options, repeated string }{{"clean=1", "0x92"}, {"session-expiry=60", "0x0"}})
	device := v.connect("client=@device " + session.options)
	for _, dup := range []string{"0", "1"} {
		device.send("PUBLISH id=1 qos=2 topic=@/x payload=once dup=" + dup)
		device.expect("PUBREC id=1 reason=0x0")
	}
	for _, reason := range []string{"0x0", session.repeated} {
		device.send("PUBREL id=1")
		device.expect("PUBCOMP id=1 reason=" + reason)
	}
	device.send("PUBREC id=7")
	device.expect("PUBREL id=7 reason=0x92")
	device.publish("topic=@/x payload=end")
	app.receive("payload=once qos=1")
	app.receive("payload=end")
}

func oldAndWebClients(v *visit) {
	page := v.open(way{web: true}).login("clean=1").subscribe("@/x:2")
	old := v.open(way{version: v31}).login("client=@old clean=1")
	old.send("PUBLISH id=1 qos=2 topic=@/x payload=hello")
	old.expect("PUBREC id=1")
	id := page.expect("PUBLISH qos=2 payload=hello").Get("id")
	page.send("PUBREC id=" + id)
	page.expect("PUBREL id=" + id)
	page.send("PUBCOMP id=" + id)
	page.disconnect()
}

func fromAMQP(v *visit) {
	app := v.connect("client=@app clean=1").subscribe("@/copy:1")
	v.api(http.MethodPost, "exchanges/%2F/amq.topic/publish", `{
		"routing_key": "@.copy", "payload": "hello", "payload_encoding": "string",
		"properties": {
			"delivery_mode": 2, "content_type": "text/plain", "correlation_id": "7",
			"headers": {"plain": "1", "lines": "a\nb", "x-reply-to-topic": "@.reply"}
		}
	}`, nil)
	p := app.receive("topic=@/copy qos=1 payload=hello content-type=text/plain correlation=7 response=@/reply")
	v.demand(slices.Equal(p.All("property"), []string{"plain:1"}), "got %v, want only the header without a newline", p)
}

func toAMQP(v *visit) {
	device := v.connect("client=@device clean=1")
	v.bindQueue("@", "@.x", "{}")
	device.publish("topic=@/x payload=hello content-type=text/plain response=@/reply property=color:red expiry=600")
	type properties struct {
		DeliveryMode int            `json:"delivery_mode"`
		ContentType  string         `json:"content_type"`
		Expiration   string         `json:"expiration"`
		Headers      map[string]any `json:"headers"`
	}
	var got []struct{ Properties properties }
	v.api(http.MethodPost, "queues/%2F/@/get", `{"count": 1, "ackmode": "ack_requeue_false", "encoding": "auto"}`, &got)
	v.demand(len(got) == 1, "the queue has given %d messages, want 1", len(got))
	for _, m := range got {
		p := m.Properties
		v.demand(p.DeliveryMode == 2 && p.ContentType == "text/plain" && p.Expiration == "600000", "got the properties %+v", p)
		v.demand(p.Headers["color"] == "red" && p.Headers["x-reply-to-topic"] == v.fill("@.reply"), "got the headers %v", p.Headers)
	}
	v.api(http.MethodDelete, "queues/%2F/@", "", nil)
}

// bindQueue declares a durable queue with the given arguments in JSON, and binds it to amq.topic.
func (v *visit) bindQueue(name, key, arguments string) {
	v.api(http.MethodPut, "queues/%2F/"+name, `{"durable": true, "arguments": `+arguments+`}`, nil)
	v.api(http.MethodPost, "bindings/%2F/e/amq.topic/q/"+name, `{"routing_key": "`+key+`"}`, nil)
}
