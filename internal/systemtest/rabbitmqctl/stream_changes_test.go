package rabbitmqctl

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

func TestChangesOfStreamsAgreeWithRabbitMQs(t *testing.T) {
	systemtest.Suite(t)
	program := peer.RabbitMQ(t)
	if peer.Major() != "4" {
		testsupport.Impossible(t, "older releases of RabbitMQ lack these commands")
	}
	config := launch.Config{Stream: true}
	theirs, ours := startWith(t, program, config), startWith(t, launch.MirrorMQ{Binary: systemtest.Binary(t)}, config)
	compare := func(differences string, lines ...string) {
		for _, line := range lines {
			want, got := theirs.call(t, "rabbitmq-streams "+line), ours.call(t, "rabbitmq-streams "+line)
			if parts := want.differsFrom(got); parts != differences {
				t.Errorf("%s\ndiffers in %q, want %q\nRabbitMQ: %v\nMirrorMQ: %v", line, parts, differences, want, got)
			}
		}
	}
	compare("", "add_super_stream s --max-age PT1H")
	compare("err", "add_super_stream s") // RabbitMQ prints an Erlang term.
	for _, s := range []*side{theirs, ours} {
		c := streamtest.Dial(t, s.Config.StreamAddress())
		c.Call(proto.OK, proto.PeerProperties, streamtest.Words(""))
		c.Call(proto.OK, proto.SASLHandshake)
		c.Call(proto.OK, proto.SASLAuthenticate, "PLAIN", streamtest.Plain("guest", "guest"))
		c.ExpectFields(proto.Tune, uint32(1<<20), uint32(60))
		c.Send(proto.Tune, uint32(1<<20), uint32(0))
		c.Call(proto.OK, proto.Open, "/")
		c.Send(proto.StoreOffset, "n", "s-2", uint64(7))
		c.Call(proto.OK, proto.QueryOffset, "n", "s-2")
	}
	compare("", "reset_offset --stream s-2 --reference n", "list_stream_tracking s-2 -q --formatter csv", "list_stream_tracking none",
		"reset_offset --stream s-2 --reference none", "activate_stream_consumer --stream s-2 --reference none",
		"restart_stream s-0", "delete_super_stream s", "delete_super_stream s")
}
