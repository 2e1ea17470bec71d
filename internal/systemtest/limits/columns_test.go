package limits

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/stomptest"
	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	wire "github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
	"github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// column is a protocol in the table of bad neighbours. Its functions return the bytes that a client sends, and
// no client waits for an answer.
type column struct {
	name string
	// flag opens the protocol's port. It is empty for the port of AMQP.
	flag    string
	targets []target
	// maxHeader and maxBody are about the largest sizes that the protocol's limits allow.
	maxHeader, maxBody int
	// login also prepares the connection to publish to the place.
	login func(place) []byte
	// subscribe adds subscription number n, from 0, which asks for as many messages as it can.
	subscribe func(at place, n int) []byte
	// publish sends message number n, from 0.
	publish func(at place, n int, header, body string) []byte
}

var columns = []column{
	{"AMQP-0-9-1", "", []target{queues, streams}, 120_000, 12 << 20, login091, subscribe091, publish091},
	{"AMQP-1.0", "", []target{queues, streams, retained}, 12 << 20, 12 << 20, login10, subscribe10, publish10},
	{"STOMP", "--stomp", []target{queues, streams, retained}, 60_000, 12 << 20, loginSTOMP, subscribeSTOMP, publishSTOMP},
	{"MQTT", "--mqtt", []target{queues, retained}, 60_000, 3 << 20, loginMQTT, subscribeMQTT, publishMQTT},
	{"stream-protocol", "--stream", []target{streams}, 1_000_000, 1_000_000, loginStream, subscribeStream, publishStream},
}

// frameSize is the size of the frames that a neighbour sends and accepts over AMQP.
const frameSize = 128 << 10

func login091(place) []byte {
	b := []byte(wire.ProtocolHeader)
	b = wire.AppendMethod(b, 0, &wire.ConnectionStartOk{Mechanism: "PLAIN", Response: "\x00guest\x00guest", Locale: "en_US"})
	b = wire.AppendMethod(b, 0, &wire.ConnectionTuneOk{ChannelMax: 2047, FrameMax: frameSize})
	b = wire.AppendMethod(b, 0, &wire.ConnectionOpen{VirtualHost: "/"})
	b = wire.AppendMethod(b, 1, &wire.ChannelOpen{})
	return wire.AppendMethod(b, 1, &wire.BasicQos{PrefetchCount: 60_000})
}

func subscribe091(at place, n int) []byte {
	consume := &wire.BasicConsume{Queue: at.queue(), ConsumerTag: fmt.Sprint(n)}
	if at.target == streams {
		consume.Arguments = wire.Table{"x-stream-offset": "first"}
	}
	return wire.AppendMethod(nil, 1, consume)
}

func publish091(at place, _ int, header, body string) []byte {
	properties := wire.Properties{Headers: wire.Table{"note": header}}
	b := wire.AppendPublish(nil, 1, nil, []byte(at.queue()), false)
	return wire.AppendContent(b, 1, frameSize, properties.Append(nil), []byte(body))
}

func frame10(dst []byte, performative uint64) amqp10.Builder {
	return amqp10.NewFrame(dst, amqp10.FrameAMQP, 0, performative)
}

// attach10 attaches a link with the same address at both ends. A receiver reads a stream from its first message.
func attach10(dst []byte, handle uint32, receives bool, at place) []byte {
	address, source := "/topic/"+at.key(), amqp10.NewComposite(nil, amqp10.Source)
	if at.target != retained {
		address = "/queues/" + at.queue()
	}
	source = source.Text(address)
	if at.target == streams {
		filters, start := amqp10.BeginCompound(nil)
		filters = amqp10.AppendSymbol(append(amqp10.AppendSymbol(filters, "from"), 0), "rabbitmq:stream-offset-spec")
		source = source.Null(6).Encoded(amqp10.EndMap(amqp10.AppendString(filters, "first"), start, 1))
	}
	target := amqp10.NewComposite(nil, amqp10.Target).Text(address)
	return frame10(dst, amqp10.Attach).Text(fmt.Sprint(handle)).Uint(handle).Bool(receives).Ubyte(0).Null(1).
		Encoded(source.End()).Encoded(target.End()).Null(2).Uint(0).EndFrame()
}

const window10 = 1 << 20

func login10(at place) []byte {
	b := amqp10.NewFrame([]byte(amqp10.SASLHeader), amqp10.FrameSASL, 0, amqp10.SASLInit).Symbol("ANONYMOUS").EndFrame()
	b = frame10(append(b, amqp10.ProtocolHeader...), amqp10.Open).Text(at.client).Null(1).Uint(frameSize).EndFrame()
	b = frame10(b, amqp10.Begin).Null(1).Uint(0).Uint(window10).Uint(window10).EndFrame()
	return attach10(b, 0, false, at)
}

func subscribe10(at place, n int) []byte {
	handle := uint32(1 + n)
	b := attach10(nil, handle, true, at)
	return frame10(b, amqp10.Flow).Uint(0).Uint(window10).Uint(0).Uint(window10).Uint(handle).Uint(0).Uint(60_000).EndFrame()
}

// message10 returns a message of AMQP 1.0 with an application property.
func message10(header, body string) []byte {
	b, start := amqp10.BeginCompound(amqp10.AppendDescriptor(nil, amqp10.SectionApplicationProperties))
	b = amqp10.EndMap(amqp10.AppendString(amqp10.AppendString(b, "note"), header), start, 1)
	return amqp10.AppendBinary(amqp10.AppendDescriptor(b, amqp10.SectionData), []byte(body))
}

func publish10(_ place, n int, header, body string) (b []byte) {
	pieces := slices.Collect(slices.Chunk(message10(header, body), frameSize-100))
	for i, piece := range pieces {
		start, more := len(b), i < len(pieces)-1
		tag := amqp10.AppendBinary(nil, fmt.Append(nil, n))
		b = frame10(b, amqp10.Transfer).Uint(0).Uint(uint32(n)).Encoded(tag).Uint(0).Bool(false).Bool(more).End()
		b = amqp10.EndFrame(append(b, piece...), start)
	}
	return b
}

func loginSTOMP(place) []byte {
	return []byte(stomptest.Text("CONNECT accept-version:1.2 login:guest passcode:guest"))
}

func destination(at place) string {
	if at.target == retained {
		return "destination:/topic/" + at.key()
	}
	return "destination:/amq/queue/" + at.queue()
}

func subscribeSTOMP(at place, n int) []byte {
	head := fmt.Sprintf("SUBSCRIBE id:%d ack:client prefetch-count:60000 %s", n, destination(at))
	if at.target == streams {
		head += " x-stream-offset:first"
	}
	return []byte(stomptest.Text(head))
}

func publishSTOMP(at place, _ int, header, body string) []byte {
	return []byte(stomptest.Text(fmt.Sprintf("SEND %s note:%s content-length:%d", destination(at), header, len(body)), body))
}

// loginMQTT begins a persistent session for queues, and a clean one for retained messages.
func loginMQTT(at place) []byte {
	session := "clean=1"
	if at.target == queues {
		session = "session-expiry=3600"
	}
	return mqtttest.Parse(fmt.Sprintf("CONNECT %s client=%s", session, at.client)).Encode(5)
}

func topicOf(at place) string { return strings.ReplaceAll(at.key(), ".", "/") }

// subscribeMQTT alternates between all topics and the place's own, because a repeated filter only replaces itself.
func subscribeMQTT(at place, n int) []byte {
	filter := topicOf(at) + "/#"
	if n%2 == 1 {
		filter = strings.Repeat("+/", n/2%8) + "#"
	}
	return mqtttest.Parse(fmt.Sprintf("SUBSCRIBE id=%d filter=%s:1", 1+n, filter)).Encode(5)
}

func publishMQTT(at place, n int, header, body string) []byte {
	retain := 0
	if at.target == retained {
		retain = 1
	}
	text := fmt.Sprintf("PUBLISH qos=1 id=%d retain=%d topic=%s property=note:%s payload=%s", 1+n, retain, topicOf(at), header, body)
	return mqtttest.Parse(text).Encode(5)
}

func loginStream(at place) []byte {
	const request = uint32(1)
	return bytes.Join([][]byte{
		streamproto.AppendFrame(nil, streamproto.PeerProperties, request, streamtest.Words("connection_name="+at.client)),
		streamproto.AppendFrame(nil, streamproto.SASLAuthenticate, request, "PLAIN", streamtest.Plain("guest", "guest")),
		streamproto.AppendFrame(nil, streamproto.Tune, uint32(0), uint32(0)),
		streamproto.AppendFrame(nil, streamproto.Open, request, "/"),
		streamproto.AppendFrame(nil, streamproto.DeclarePublisher, request, uint8(0), at.client, at.queue()),
	}, nil)
}

func subscribeStream(at place, n int) []byte {
	return streamproto.AppendFrame(nil, streamproto.Subscribe, uint32(1), uint8(n), at.queue(), streamtest.At(0), uint16(60_000), map[string]string{})
}

func publishStream(_ place, n int, header, body string) []byte {
	entry := streamproto.Append(nil, uint64(1+n), message10(header, body))
	return streamproto.AppendFrame(nil, streamproto.Publish, uint8(0), 1, streamproto.Raw(entry))
}
