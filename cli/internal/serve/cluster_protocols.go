package serve

import (
	"fmt"
	"slices"

	"github.com/urfave/cli/v2"
)

// clusterProtocol is a protocol beside AMQP that a local cluster serves.
type clusterProtocol struct {
	name string
	flag string // of serve
	port int    // the first broker's
	try  string // a command for a shell, as a format for HOST:PORT
}

// The WebSocket ports are not RabbitMQ's, because those are among the cluster's ports for HTTP.
var clusterProtocols = []clusterProtocol{
	{"STOMP", "stomp", 61613, `printf 'CONNECT\n\n\0SEND\ndestination:/queue/news\n\nhi\0DISCONNECT\nreceipt:1\n\n\0' | curl -s telnet://%s`},
	{"Web STOMP", "web-stomp", 15682, `node --experimental-websocket -e 'w = new WebSocket("ws://%s/ws"); w.onmessage = m => console.log(m.data); ` +
		`w.onopen = () => w.send("CONNECT\n\n\0SUBSCRIBE\ndestination:/queue/news\n\n\0")'`},
	{"MQTT", "mqtt", 1883, `mosquitto_pub -L mqtt://%[1]s/news -q 1 -r -m hi && mosquitto_sub -L mqtt://%[1]s/news -C 1`},
	// The bytes are a CONNECT, and a SUBSCRIBE to news.
	{"Web MQTT", "web-mqtt", 15702, `node --experimental-websocket -e 'w = new WebSocket("ws://%s/ws", "mqtt"); w.onmessage = async m => console.log((await m.data.text()).match(/[a-z]+/g) ?? "ok"); ` +
		`w.onopen = () => w.send(Buffer.from("100c00044d5154540402000000008209000100046e65777300", "hex"))'`},
	{"RabbitMQ Stream", "stream", 5552, `npm i rabbitmq-stream-js-client && node -e '[hostname, port] = "%s".split(":"); stream = "log"; r = require("rabbitmq-stream-js-client"); ` +
		`r.connect({hostname, port: +port, username: "guest", password: "guest", vhost: "/"}).then(async c => { ` +
		`await c.createStream({stream}); await c.declareConsumer({stream, offset: r.Offset.next()}, m => { console.log(m.offset, m.content + ""); process.exit() }); ` +
		`(await c.declarePublisher({stream})).send(Buffer.from("hi")) })'`},
}

func (p clusterProtocol) portFlag() string { return p.flag + "-port" }

// ProtocolPortFlags returns the names of the cluster's flags for the ports of the protocols beside AMQP.
func ProtocolPortFlags() (names []string) {
	for _, p := range clusterProtocols {
		names = append(names, p.portFlag())
	}
	return names
}

func protocolPortFlags() (flags []cli.Flag) {
	for _, p := range clusterProtocols {
		flags = append(flags, &cli.IntFlag{
			Name: p.portFlag(), Value: p.port, Usage: "first `PORT` for " + p.name + "; 0 picks free ports",
			DefaultText: fmt.Sprintf("%d, or free ports if it is taken, or if the ports for AMQP, HTTP or the backbone are set", p.port),
		})
	}
	return flags
}

// firstPort returns the value of a flag for ports. A script that moves the usual ports may run several
// clusters, so the other protocols then take free ports. So they do beside a program such as mosquitto.
func firstPort(c *cli.Context, flag string, n int) int {
	if !c.IsSet(flag) && !slices.Contains(portFlags, flag) && (slices.ContainsFunc(portFlags, c.IsSet) || len(takenOf(c.Int(flag), n)) > 0) {
		return 0
	}
	return c.Int(flag)
}

// welcomeProtocols prints a command to try for each protocol beside AMQP.
func (l *localCluster) welcomeProtocols() {
	for i, p := range clusterProtocols {
		addresses := ""
		for _, b := range l.members() {
			addresses += " " + b.protocols[i]
		}
		l.say("\n%s is at%s. Try:", p.name, addresses)
		l.say("   "+p.try, l.members()[0].protocols[i])
	}
}
