package protocol

import (
	"encoding/binary"
	"io"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestBehaviour16ChannelsMustBeOpened(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	c := bt.OpenRaw(t, address, bt.RawOptions{})
	c.Send(1, &amqp.BasicQos{PrefetchCount: 1})
	c.ExpectConnectionError(504, "CHANNEL_ERROR - expected 'channel.open'")

	c = bt.OpenChannelRaw(t, address)
	c.Send(1, &amqp.ChannelOpen{})
	c.ExpectConnectionError(504, "CHANNEL_ERROR - second 'channel.open' seen")

	c = bt.OpenRaw(t, address, bt.RawOptions{ChannelMax: 2})
	c.OpenChannel(1)
	c.OpenChannel(9) // channel_max limits how many channels are open, not which channel numbers are used.
	c.Send(4, &amqp.ChannelOpen{})
	c.ExpectConnectionError(530, "NOT_ALLOWED - number of channels opened (2) has reached the negotiated channel_max (2)")
}

func TestBehaviour16ClosedChannelsMakeRoom(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	c := bt.OpenRaw(t, address, bt.RawOptions{ChannelMax: 2})
	c.OpenChannel(2)
	for range 5 {
		c.OpenChannel(1)
		bt.Call[*amqp.ChannelCloseOk](c, &amqp.ChannelClose{})
	}
	for number := uint16(10); number < 15; number++ {
		c.OpenChannel(number)
		c.Send(number, &amqp.ChannelClose{})
		bt.Receive[*amqp.ChannelCloseOk](c, number)
	}
}

func TestBehaviour16FramesRightBehindACloseAreDiscarded(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	c := bt.OpenChannelRaw(t, address)
	c.Declare("q")
	b := amqp.AppendMethod(nil, 1, &amqp.ChannelClose{})
	b = amqp.AppendMethod(b, 1, &amqp.BasicAck{DeliveryTag: 7})
	b = amqp.AppendMethod(b, 1, &amqp.QueueDelete{Queue: "q"})
	b = amqp.AppendMethod(b, 1, &amqp.BasicPublish{RoutingKey: "q"})
	b = append(b, amqp.FrameHeader, 0, 1, 0, 0, 0, 14, 0, 60, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, amqp.FrameEnd) // an empty message
	b = amqp.AppendMethod(b, 1, &amqp.ChannelCloseOk{})
	b = amqp.AppendMethod(b, 1, &amqp.ChannelClose{})
	c.Write(amqp.AppendMethod(b, 1, &amqp.ChannelOpen{}))
	bt.Receive[*amqp.ChannelCloseOk](c, 1)
	bt.Receive[*amqp.ChannelCloseOk](c, 1)
	bt.Receive[*amqp.ChannelOpenOk](c, 1)
	c.ExpectQueue("q")

	// After close-ok, the channel is unknown.
	bt.Call[*amqp.ChannelCloseOk](c, &amqp.ChannelClose{})
	c.Send(1, &amqp.BasicAck{DeliveryTag: 7})
	c.ExpectConnectionError(504, "CHANNEL_ERROR - expected 'channel.open'")
}

func TestBehaviour17MalformedFrames(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	header := func(class uint16, size uint64) []byte {
		b := binary.BigEndian.AppendUint16(nil, class)
		b = binary.BigEndian.AppendUint64(append(b, 0, 0), size)
		return append(b, 0, 0)
	}
	publish := amqp.AppendMethod(nil, 1, &amqp.BasicPublish{RoutingKey: "k"})
	const unexpected = "UNEXPECTED_FRAME - "
	for _, test := range []struct {
		name string
		sent []byte
		code uint16
		text string
	}{
		{"bad frame end", bt.RawFrame(1, 1, []byte{0, 60, 0, 10}, 0), 501, "FRAME_ERROR - type 1, all octets = <<0,60,0,10>>: {invalid_frame_end_marker,0}"},
		{"unknown frame type", bt.RawFrame(7, 1, []byte("abc"), 0xce), 501, "FRAME_ERROR - type 7, all octets = <<>>: unknown_frame"},
		{"oversized frame", bt.RawFrame(3, 1, make([]byte, 131073), 0xce)[:7], 501, "FRAME_ERROR - type 3, all octets = <<>>: {frame_too_large,131073,131064}"},
		{"heartbeat on a channel", bt.RawFrame(8, 1, nil, 0xce), 505, unexpected + "type 8, all octets = <<>>"},
		{"header without a method", bt.RawFrame(2, 1, header(60, 3), 0xce), 505, unexpected + "expected method frame, got non method frame instead"},
		{"body without a method", bt.RawFrame(3, 1, []byte("abc"), 0xce), 505, unexpected + "expected method frame, got non method frame instead"},
		{"body on a channel that isn't open", bt.RawFrame(3, 5, []byte("abc"), 0xce), 505, unexpected + "expected method frame, got non method frame instead"},
		{"method instead of a header", append(slices.Clone(publish), amqp.AppendMethod(nil, 1, &amqp.BasicQos{})...), 505,
			unexpected + "expected content header for class 60, got non content header frame instead"},
		{"body instead of a header", append(slices.Clone(publish), bt.RawFrame(3, 1, []byte("abc"), 0xce)...), 505,
			unexpected + "expected content header for class 60, got non content header frame instead"},
		{"header instead of a body", append(slices.Clone(publish), slices.Repeat(bt.RawFrame(2, 1, header(60, 3), 0xce), 2)...), 505,
			unexpected + "expected content body, got non content body frame instead"},
		{"header of another class", append(slices.Clone(publish), bt.RawFrame(2, 1, header(50, 3), 0xce)...), 505,
			unexpected + "expected content header for class 60, got one for class 50 instead"},
		{"body longer than announced", append(append(slices.Clone(publish), bt.RawFrame(2, 1, header(60, 3), 0xce)...), bt.RawFrame(3, 1, []byte("abcd"), 0xce)...), 505,
			unexpected + "content body of 4 bytes is longer than the announced 3"},
		{"content on channel 0", bt.RawFrame(3, 0, []byte("abc"), 0xce), 505, unexpected + "type 3, all octets = <<>>"},
		{"unknown method", bt.RawFrame(1, 1, []byte{0, 99, 0, 1}, 0xce), 503, "COMMAND_INVALID - unknown method 1 of class 99"},
		{"method that only a server sends", amqp.AppendMethod(nil, 1, &amqp.BasicQosOk{}), 503, "COMMAND_INVALID - unimplemented method"},
		{"connection's method on a channel", amqp.AppendMethod(nil, 1, &amqp.ConnectionClose{}), 503, "COMMAND_INVALID - unimplemented method"},
		{"channel's method on channel 0", amqp.AppendMethod(nil, 0, &amqp.BasicQos{}), 504, "CHANNEL_ERROR - unexpected method in connection state running"},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := bt.OpenChannelRaw(t, address)
			c.T = t
			c.Write(test.sent)
			m := bt.Receive[*amqp.ConnectionClose](c, 0)
			if m.ReplyCode != test.code || m.ReplyText != test.text {
				t.Errorf("got %d %q, want %d %q", m.ReplyCode, m.ReplyText, test.code, test.text)
			}
		})
	}
}

func TestBehaviour18Tune(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	c := bt.DialRaw(t, address)
	c.Login(bt.RawOptions{})
	tune := bt.Receive[*amqp.ConnectionTune](c, 0)
	if want := (amqp.ConnectionTune{ChannelMax: 2047, FrameMax: 131072, Heartbeat: 60}); *tune != want {
		t.Errorf("connection.tune is %+v, want %+v", *tune, want)
	}
	// If the client sends a limit of 0 in tune-ok, the broker's limit applies.
	c.Send(0, &amqp.ConnectionTuneOk{}, &amqp.ConnectionOpen{VirtualHost: "/"})
	bt.Receive[*amqp.ConnectionOpenOk](c, 0)
	c.Write(bt.RawFrame(3, 1, make([]byte, 131073), 0xce)[:7])
	if m := bt.Receive[*amqp.ConnectionClose](c, 0); m.ReplyCode != 501 {
		t.Errorf("oversized frame: got %+v, want code 501", m)
	}
	for _, test := range []struct {
		ok   amqp.ConnectionTuneOk
		text string // the expected error; "" if tune-ok is accepted
	}{
		{amqp.ConnectionTuneOk{ChannelMax: 1, FrameMax: 4096, Heartbeat: 1}, ""},
		{amqp.ConnectionTuneOk{ChannelMax: 1, FrameMax: 4095}, "NOT_ALLOWED - negotiated frame_max = 4095 is lower than the minimum allowed value (4096)"},
		{amqp.ConnectionTuneOk{ChannelMax: 1, FrameMax: 131073}, "NOT_ALLOWED - negotiated frame_max = 131073 is higher than the maximum allowed value (131072)"},
		{amqp.ConnectionTuneOk{ChannelMax: 2048, FrameMax: 4096}, "NOT_ALLOWED - negotiated channel_max = 2048 is higher than the maximum allowed value (2047)"},
	} {
		c := bt.DialRaw(t, address)
		c.Login(bt.RawOptions{})
		bt.Receive[*amqp.ConnectionTune](c, 0)
		c.Send(0, &test.ok, &amqp.ConnectionOpen{VirtualHost: "/"})
		if test.text == "" {
			bt.Receive[*amqp.ConnectionOpenOk](c, 0)
		} else if m := bt.Receive[*amqp.ConnectionClose](c, 0); m.ReplyText != test.text {
			t.Errorf("tune-ok %+v is refused with %q, want %q", test.ok, m.ReplyText, test.text)
		}
	}
}

func TestBehaviour18SmallFrameMaxIsRespected(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	c := bt.OpenRaw(t, address, bt.RawOptions{FrameMax: 4096})
	c.OpenChannel(1)
	c.Declare("q")
	body := string(make([]byte, 100_000))
	c.Publish("", "q", body)
	bt.Call[*amqp.BasicGetOk](c, &amqp.BasicGet{Queue: "q", NoAck: true})
	c.Frame()
	for got := 0; got < len(body); {
		f := c.Frame()
		if len(f.Payload)+8 > 4096 {
			t.Fatalf("a frame of %d bytes, want at most 4096", len(f.Payload)+8)
		}
		got += len(f.Payload)
	}
}

func TestBehaviour19Login(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	can := amqp.Table{"authentication_failure_close": true}
	for _, mechanism := range []string{"PLAIN", "AMQPLAIN"} {
		response := "\x00guest\x00wrong"
		if mechanism == "AMQPLAIN" {
			table, err := amqp.AppendTable(nil, amqp.Table{"LOGIN": "guest", "PASSWORD": "wrong"})
			bt.Must(t, err)
			response = string(table[4:])
		}
		c := bt.DialRaw(t, address)
		c.Login(bt.RawOptions{Mechanism: mechanism, Response: response, Capabilities: can})
		m := bt.Receive[*amqp.ConnectionClose](c, 0)
		want := "ACCESS_REFUSED - Login was refused using authentication mechanism " + mechanism + ". For details see the broker logfile."
		if m.ReplyCode != 403 || m.ReplyText != want {
			t.Errorf("login with %s: got %d %q, want 403 %q", mechanism, m.ReplyCode, m.ReplyText, want)
		}
		c = bt.DialRaw(t, address)
		c.Login(bt.RawOptions{Mechanism: mechanism, Response: response})
		c.ExpectEnd()
	}
	for name, o := range map[string]bt.RawOptions{
		"a mechanism that isn't offered": {Mechanism: "EXTERNAL", Response: "x", Capabilities: can},
		"a malformed PLAIN response":     {Mechanism: "PLAIN", Response: "guest", Capabilities: can},
		"another user's identity":        {Mechanism: "PLAIN", Response: "admin\x00guest\x00guest", Capabilities: can},
		"a malformed AMQPLAIN response":  {Mechanism: "AMQPLAIN", Response: "\x05LOGINS", Capabilities: can},
	} {
		t.Log(name)
		c := bt.DialRaw(t, address)
		c.Login(o)
		c.ExpectEnd()
	}
	table, err := amqp.AppendTable(nil, amqp.Table{"LOGIN": "guest", "PASSWORD": "guest"})
	bt.Must(t, err)
	bt.OpenRaw(t, address, bt.RawOptions{User: "-", Mechanism: "AMQPLAIN", Response: string(table[4:])})
}

func TestBehaviour19UnknownVhost(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	c := bt.DialRaw(t, address)
	c.Login(bt.RawOptions{})
	bt.Receive[*amqp.ConnectionTune](c, 0)
	c.Send(0, &amqp.ConnectionTuneOk{}, &amqp.ConnectionOpen{VirtualHost: "X"})
	if m := bt.Receive[*amqp.ConnectionClose](c, 0); m.ReplyCode != 530 || m.ReplyText != "NOT_ALLOWED - vhost X not found" {
		t.Errorf("got %+v, want 530 for the unknown vhost", m)
	}
}

func TestBehaviour20WrongProtocolHeader(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	for _, header := range []string{"AMQP\x00\x02\x00\x00", "AMQP\x00\x00\x09\x02", "GET / HTTP/1.1\r\nHost: x\r\n\r\n"} {
		socket, err := net.Dial("tcp", address)
		bt.Must(t, err)
		defer socket.Close()
		bt.Must(t, socket.SetDeadline(time.Now().Add(bt.Timeout)))
		_, err = socket.Write([]byte(header))
		bt.Must(t, err)
		answer, err := io.ReadAll(socket)
		if err != nil || string(answer) != amqp.ProtocolHeader {
			t.Errorf("%q is answered with %q, %v; want the protocol header", header, answer, err)
		}
	}
}

func TestBehaviour25ServerProperties(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	c := bt.DialRaw(t, address)
	c.Write([]byte(amqp.ProtocolHeader))
	start := bt.Receive[*amqp.ConnectionStart](c, 0)
	if start.VersionMajor != 0 || start.VersionMinor != 9 || start.Mechanisms != "PLAIN AMQPLAIN" || start.Locales != "en_US" {
		t.Errorf("connection.start is %+v, want version 0-9, PLAIN AMQPLAIN and en_US", start)
	}
	can, _ := start.ServerProperties["capabilities"].(amqp.Table)
	for _, name := range []string{
		"publisher_confirms", "exchange_exchange_bindings", "basic.nack", "consumer_cancel_notify", "connection.blocked",
		"consumer_priorities", "authentication_failure_close", "per_consumer_qos", "direct_reply_to",
	} {
		if can[name] != true {
			t.Errorf("capability %s is %v, want true", name, can[name])
		}
	}
	for _, name := range []string{"product", "version", "cluster_name"} {
		if s, ok := start.ServerProperties[name].(string); !ok || s == "" {
			t.Errorf("server property %s is %v, want a non-empty string", name, start.ServerProperties[name])
		}
	}
}

func TestBehaviour27UpdateSecret(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	c := bt.OpenRaw(t, address, bt.RawOptions{})
	c.Send(0, &amqp.ConnectionUpdateSecret{NewSecret: "new", Reason: "because"})
	bt.Receive[*amqp.ConnectionUpdateSecretOk](c, 0)
}

func TestBehaviour27Heartbeats(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	quiet := time.Now()
	c := bt.OpenRaw(t, address, bt.RawOptions{Heartbeat: 1})
	// The client stays silent. It receives two heartbeats in each interval, and is disconnected after two
	// and a half intervals. So the heartbeats measure the time, also if the machine stands still.
	const most = 7
	beats := 0
	for beats <= most && nextIsHeartbeat(t, c) {
		beats++
	}
	if took := time.Since(quiet); beats < 4 || beats > most || took < 2*time.Second {
		t.Errorf("got %d heartbeats in %v, want 4 to %d heartbeats and a disconnect after at least 2s", beats, took, most)
	}
}

// nextIsHeartbeat waits for a heartbeat. It returns false if the broker closes the socket instead.
func nextIsHeartbeat(t *testing.T, c *bt.Raw) bool {
	t.Helper()
	f, err := c.Reader.Next()
	if os.IsTimeout(err) || (err == nil && (f.Type != amqp.FrameHeartbeat || f.Channel != 0 || len(f.Payload) != 0)) {
		t.Fatalf("got frame %+v and error %v, want a heartbeat or a closed socket", f, err)
	}
	return err == nil
}

func TestBehaviour27AnyTrafficCountsAsHeartbeat(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	c := bt.OpenRaw(t, address, bt.RawOptions{Heartbeat: 1})
	c.OpenChannel(1)
	// The client answers each heartbeat with a method. A silent client would not get this many heartbeats.
	for beats := range 8 {
		if !nextIsHeartbeat(t, c) {
			t.Fatalf("the broker closed the socket after %d heartbeats, want it open", beats)
		}
		c.ExpectSilence()
	}
}
