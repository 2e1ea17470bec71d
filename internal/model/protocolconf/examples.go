package protocolconf

// The commands for Local.Try.
const (
	trySTOMP = `printf 'CONNECT\n\n\0SEND\ndestination:/queue/news\n\nhi\0DISCONNECT\nreceipt:1\n\n\0' | curl -s telnet://%s`

	tryWebSTOMP = `node --experimental-websocket -e 'w = new WebSocket("ws://%s/ws"); w.onmessage = m => console.log(m.data); ` +
		`w.onopen = () => w.send("CONNECT\n\n\0SUBSCRIBE\ndestination:/queue/news\n\n\0")'`

	tryMQTT = `mosquitto_pub -L mqtt://%[1]s/news -q 1 -r -m hi && mosquitto_sub -L mqtt://%[1]s/news -C 1`

	// The bytes are a CONNECT, and a SUBSCRIBE to news.
	tryWebMQTT = `node --experimental-websocket -e 'w = new WebSocket("ws://%s/ws", "mqtt"); ` +
		`w.onmessage = async m => console.log((await m.data.text()).match(/[a-z]+/g) ?? "ok"); ` +
		`w.onopen = () => w.send(Buffer.from("100c00044d5154540402000000008209000100046e65777300", "hex"))'`

	tryStream = `npm i rabbitmq-stream-js-client && node -e '[hostname, port] = "%s".split(":"); stream = "log"; ` +
		`r = require("rabbitmq-stream-js-client"); ` +
		`r.connect({hostname, port: +port, username: "guest", password: "guest", vhost: "/"}).then(async c => { ` +
		`await c.createStream({stream}); ` +
		`await c.declareConsumer({stream, offset: r.Offset.next()}, m => { console.log(m.offset, m.content + ""); process.exit() }); ` +
		`(await c.declarePublisher({stream})).send(Buffer.from("hi")) })'`
)
