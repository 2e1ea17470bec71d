package mqttclients

import (
	"net/http"
	"strings"
)

var refusalScenes = []scene{
	{name: "refused connections", play: refusedConnections},
	{name: "forbidden packets", play: forbiddenPackets},
	{name: "forbidden filters", play: forbiddenFilters},
	{name: "missing rights", play: missingRights},
	{name: "a full queue", play: fullQueue},
}

func refusedConnections(v *visit) {
	for _, c := range []struct {
		version        uint64
		fields, reason string
	}{
		{v5, "client=@ user=guest password=wrong", "0x86"},
		{v5, "client=@ user=missing:guest password=guest", "0x87"},
		{v5, "client=@ method=SCRAM-SHA-1", "0x8c"},
		{v5, "client=" + strings.Repeat("x", 234), "0x85"},
		{v5, "client=@ will-topic=@/+", "0x90"},
		{v311, "clean=0", "0x2"},
	} {
		g := v.open(way{version: c.version})
		g.patience = 2 * usualPatience
		g.send("CONNECT keep-alive=10 " + c.fields)
		g.expect("CONNACK present=0 reason=" + c.reason)
		g.expectEnd("")
	}
}

func forbiddenPackets(v *visit) {
	for _, c := range []struct{ text, reason string }{
		{"CONNECT client=@", "0x82"},
		{"PUBLISH topic=@/x qos=3", "0x81"},
		{"PUBLISH topic=@/#", "0x90"},
		{"PUBLISH topic=" + strings.Repeat("x", 256), "0x90"},
		{"PUBLISH topic=@/x alias=17", "0x94"},
		{"PUBLISH alias=1", "0x82"},
		{"DISCONNECT reason=0 session-expiry=5", "0x82"},
	} {
		g := v.open(way{})
		g.send("CONNECT clean=1 keep-alive=10", c.text)
		p := g.expect("CONNACK reason=0x0")
		v.demand(p.Get("assigned") != "", "got %v, want an assigned client id", p)
		g.expectEnd(c.reason)
	}
}

func forbiddenFilters(v *visit) {
	app := v.connect("client=@app clean=1")
	app.send("SUBSCRIBE id=1 filter=@/#/x:1 filter=@/x+:1 filter=@/x:2 filter=$share/+/x:1 filter=" + strings.Repeat("x", 256))
	app.expect("SUBACK id=1 results=8f8f028f8f")
}

func missingRights(v *visit) {
	const login = " user=@ password=secret"
	v.connect("client=@owner session-expiry=60").subscribe("@/x:1")
	v.api(http.MethodPut, "users/@", `{"password": "secret", "tags": ""}`, nil)
	v.api(http.MethodPut, "permissions/%2F/@", `{"configure": "^$", "write": "^$", "read": "^amq"}`, nil)

	publisher := v.open(way{atHome: true}).login("client=@publisher clean=1" + login)
	publisher.send("PUBLISH id=1 qos=1 topic=@/x")
	publisher.expectEnd("0x87")

	subscriber := v.open(way{atHome: true}).login("client=@subscriber clean=1" + login)
	subscriber.send("SUBSCRIBE id=1 filter=@/x:1")
	subscriber.expect("SUBACK id=1 results=87")
	subscriber.expectEnd("0x87")

	stranger := v.open(way{atHome: true})
	stranger.send("CONNECT client=@owner clean=1 keep-alive=10" + login)
	stranger.expect("CONNACK reason=0x87")
	v.connect("client=@owner session-expiry=1", "present=1")
	v.api(http.MethodDelete, "users/@", "", nil)
}

func fullQueue(v *visit) {
	device := v.connect("client=@device clean=1")
	v.bindQueue("@", "@.x", `{"x-max-length": 1, "x-overflow": "reject-publish"}`)
	device.publish("topic=@/x payload=fits")
	device.send("PUBLISH id=1 qos=1 topic=@/x")
	device.expect("PUBACK id=1 reason=0x97")
	device.send("PUBLISH id=2 qos=2 topic=@/x")
	device.expectEnd("0x97")
	old := v.open(way{version: v311, atHome: true}).login("client=@old clean=1")
	old.send("PUBLISH id=1 qos=1 topic=@/x")
	old.expectEnd("")
	v.api(http.MethodDelete, "queues/%2F/@", "", nil)
}
