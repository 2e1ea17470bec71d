package amqp091server

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestNegotiation(t *testing.T) {
	offer := &amqp.ConnectionTune{ChannelMax: 2047, FrameMax: 131072}
	for _, test := range []struct {
		channels     uint16
		frame        uint32
		wantChannels uint16
		wantFrame    uint32
		refused      bool
	}{
		{0, 0, 2047, 131072, false},
		{2047, 131072, 2047, 131072, false},
		{1, 4096, 1, 4096, false},
		{10, 0, 10, 131072, false},
		{2048, 4096, 0, 0, true},
		{1, 4095, 0, 0, true},
		{1, 1, 0, 0, true},
		{1, 131073, 0, 0, true},
	} {
		channels, frame, refusal := negotiate(offer, &amqp.ConnectionTuneOk{ChannelMax: test.channels, FrameMax: test.frame})
		if (refusal != nil) != test.refused || (!test.refused && (channels != test.wantChannels || frame != test.wantFrame)) {
			t.Errorf("got channel_max %d, frame_max %d, refusal %v; want %+v", channels, frame, refusal, test)
		}
		if refusal != nil && !refusal.Connection {
			t.Errorf("%+v: %v is a channel error, want a connection error", test, refusal)
		}
	}
}

func TestClientCapabilities(t *testing.T) {
	can := clientCapabilities(amqp.Table{"capabilities": amqp.Table{
		"connection.blocked": true, "consumer_cancel_notify": false, "authentication_failure_close": "yes",
	}})
	if want := (capabilities{blocked: true}); can != want {
		t.Errorf("the capabilities are %+v, want %+v", can, want)
	}
	if can := clientCapabilities(amqp.Table{"capabilities": int32(1)}); can != (capabilities{}) {
		t.Errorf("a malformed table gives the capabilities %+v, want none", can)
	}
}
