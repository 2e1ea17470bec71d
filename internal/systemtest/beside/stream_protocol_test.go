package beside

import (
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// startStreamProtocol returns a client that has agreed to frames of 1 MiB.
func startStreamProtocol(t *testing.T) (asked, *streamtest.Client) {
	var program launch.Program
	if *onRabbitMQ {
		program = peer.RabbitMQ(t)
	} else {
		program = launch.MirrorMQ{Binary: systemtest.Binary(t)}
	}
	b := systemtest.Start(t, program, launch.Config{Dir: t.TempDir(), Stream: true, HTTP: true, Plugins: []string{"rabbitmq_stream_management"}})
	c := streamtest.Dial(t, b.Config.StreamAddress())
	c.Call(proto.OK, proto.PeerProperties, streamtest.Words(""))
	c.Call(proto.OK, proto.SASLHandshake)
	c.Call(proto.OK, proto.SASLAuthenticate, "PLAIN", streamtest.Plain("guest", "guest"))
	c.ExpectFields(proto.Tune, uint32(1<<20), uint32(60))
	c.Send(proto.Tune, uint32(1<<20), uint32(0))
	c.Call(proto.OK, proto.Open, "/")
	return asked{t, b.HTTPURL(), b.URL()}, c
}

func TestAPublishMayExceedTheAgreedFrameSize(t *testing.T) {
	_, c := startStreamProtocol(t)
	c.Call(proto.OK, proto.Create, "s", streamtest.Words(""))
	c.Call(proto.OK, proto.DeclarePublisher, uint8(1), "", "s")
	for missing := len(c.SendWords(1, 0, strings.Repeat(strings.Repeat("m", 100_000)+" ", 20))); missing > 0; {
		var confirmed uint32
		c.Expect(proto.PublishConfirm, new(uint8), &confirmed)
		missing -= int(confirmed)
	}
}

func TestARouteFollowsTheTypeOfItsExchange(t *testing.T) {
	a, c := startStreamProtocol(t)
	ch := a.channel()
	for stream, key := range map[string]string{"a": "eu.*", "b": "#.fr", "c": "us"} {
		c.Call(proto.OK, proto.Create, stream, streamtest.Words(""))
		for _, exchange := range []string{"amq.direct", "amq.topic", "amq.fanout"} {
			testsupport.Must(t, ch.QueueBind(stream, key, exchange, false, nil))
		}
	}
	for _, route := range []struct{ exchange, key, want string }{
		{"amq.direct", "us", "c"}, {"amq.direct", "eu.fr", ""}, {"amq.fanout", "any", "a b c"},
		{"amq.topic", "eu.de", "a"}, {"amq.topic", "eu.fr", "a b"}, {"amq.topic", "asia", ""},
	} {
		var got []string
		testsupport.Must(t, proto.Scan(c.Call(proto.OK, proto.Route, route.key, route.exchange), &got))
		slices.Sort(got)
		if strings.Join(got, " ") != route.want {
			t.Errorf("%s routes %s to %q, want %q", route.exchange, route.key, got, route.want)
		}
	}
	c.Call(proto.NoStream, proto.Route, "any", "missing")
}
