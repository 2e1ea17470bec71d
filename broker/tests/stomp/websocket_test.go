package stomp

import (
	"strings"
	"testing"

	"github.com/gobwas/ws"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/stomptest"
)

// Chrome refuses an answer that names none of its subprotocols (rabbitmq/rabbitmq-web-stomp 53).
func TestTheHandshakeChecksThePathAndChoosesASubprotocol(t *testing.T) {
	b := start(t, settings("web_stomp.ws_path=/stomp web_stomp.ws_frame=binary"))
	address := b.Addr("web-stomp").String()
	if _, err := stomptest.Dial(t, address).Upgrade("/ws", nil); err != ws.StatusError(404) {
		t.Errorf("another path gave %v, want 404", err)
	}
	for offer, want := range map[string]string{"": "", "v10.stomp": "v10.stomp", "other v12.stomp v11.stomp": "v12.stomp"} {
		c := stomptest.Dial(t, address)
		if got, err := c.Upgrade("/stomp", nil, strings.Fields(offer)...); got != want || err != nil {
			t.Fatalf("the offer %q gave %q and %v, want %q", offer, got, err, want)
		}
		c.Send("CONNECT")
		if !c.Expect("CONNECTED").Binary {
			t.Error("got a text, want a binary message as the setting says")
		}
	}
}

func TestFramesMayBeSplitOrJoined(t *testing.T) {
	c := start(t).dialWeb(nil)
	text := stomptest.Text
	for _, char := range []byte(text("CONNECT")) {
		bt.Must(t, c.WriteWeb(ws.NewTextFrame([]byte{char})))
	}
	c.Expect("CONNECTED")
	all := []byte(text("SUBSCRIBE destination:/queue/q") + text("SEND destination:/queue/q", "1") + text("SEND destination:/queue/q", "2"))
	bt.Must(t, c.WriteWeb(ws.NewFrame(ws.OpText, false, all[:9])))
	bt.Must(t, c.WriteWeb(ws.NewPingFrame([]byte("between"))))
	c.Expect("PONG", "between")
	bt.Must(t, c.WriteWeb(ws.NewFrame(ws.OpContinuation, true, all[9:])))
	c.Expect("MESSAGE", "1")
	c.Expect("MESSAGE", "2")
	bt.Must(t, c.WriteWeb(ws.NewCloseFrame(nil)))
	c.ExpectEnd()
}

// A browser closes the connection at a text that is not UTF-8 (stomp-js/rx-stomp 469).
func TestOnlyUTF8IsSentAsText(t *testing.T) {
	c := start(t).dialWeb(nil).Login()
	c.Do("SUBSCRIBE id:s destination:/queue/q")
	large := strings.Repeat("é", 1<<19)
	for _, m := range []struct {
		header, body string
		binary       bool
	}{{"k:é", "é", false}, {"k:v", "\xff", true}, {"k:\xff", "x", true}, {"k:v", large, false}, {"k:v", large + "\xc3", true}} {
		c.Send("SEND destination:/queue/q "+m.header, m.body)
		if f := c.Expect("MESSAGE", m.body); f.Binary != m.binary {
			t.Errorf("%v: binary is %v, want %v", f, f.Binary, m.binary)
		}
	}
}

func TestNothingInterruptsALargeMessage(t *testing.T) {
	b := start(t)
	c, body := b.dialWeb(nil).Login("heart-beat:0,1000"), strings.Repeat("x", 12<<20)
	b.login().Do("SEND destination:/queue/q content-length:12582912", body)
	c.Do("SUBSCRIBE id:s destination:/queue/q ack:client")
	b.awaitMessages("q", 0, 1) // The socket can't hold the whole message.
	bt.Must(t, c.WriteWeb(ws.NewPingFrame(nil)))
	c.Send("BEGIN transaction:t receipt:r")
	clock := b.login("heart-beat:0,1000")
	for range 2 { // Meanwhile, a heartbeat of the first client becomes due.
		_, err := clock.Read()
		bt.Must(t, err)
	}
	got := map[string]int{}
	for range 3 {
		f := c.Next()
		got[f.Command] = strings.Count(f.Body, "x")
	}
	if len(got) != 3 || got["MESSAGE"] != len(body) {
		t.Errorf("got frames with the sizes %v, want the whole message, a pong and a receipt", got)
	}
}

// The ERROR must survive, although more input is on its way (rabbitmq/rabbitmq-server 6737).
func TestTheErrorPrecedesTheClose(t *testing.T) {
	for _, c := range start(t).both() {
		c.Send("SUBSCRIBE id:s destination:/amq/queue/none")
		c.Send("SEND destination:/topic/t", strings.Repeat("x", 100_000))
		expectFatal(c, "not_found")
	}
}
