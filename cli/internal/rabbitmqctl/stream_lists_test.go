package rabbitmqctl

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	st "github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

func TestTheClientsOfStreamsAreListed(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	t.Setenv("MIRRORMQ_DATA", data)
	s := clitest.ServeAt(t, data, "--name", "b1", "--stream", "127.0.0.1:0")
	defer s.End(t)
	address := regexp.MustCompile(`\bstream=(\S+)`).FindStringSubmatch(s.Stderr.WaitFor(t, "broker is ready"))[1]
	c := st.Open(t, address, "guest", "guest")
	c.Call(proto.OK, proto.Create, "s", st.Words(""))
	c.Call(proto.OK, proto.DeclarePublisher, uint8(3), "p", "s")
	c.Publish(3, 0, "a b")
	c.Send(proto.StoreOffset, "gone\x1b", "s", uint64(0))
	c.Publish(3, 2, "c d e")
	for id := range uint8(2) {
		c.Call(proto.OK, proto.Subscribe, id, "s", st.At(0), uint16(1), st.Words("single-active-consumer=true name=n"))
	}
	c.ExpectUpdate(0, true)(st.At(0))
	c.ExpectChunk(0, "0:a 1:b")

	for line, want := range map[string]string{
		"list_stream_consumers offset offset_lag activity_status":    "1\t3\tsingle_active\n0\t0\twaiting\n",
		"list_stream_connections user heartbeat subscriptions":       "guest\t0\t2\n",
		"list_stream_publishers":                                     "3\ts\tp\t5\t5\t0\n",
		"list_stream_publishers --vhost other":                       "",
		"list_stream_consumer_groups":                                "s\tn\t-1\t2\n",
		"list_stream_group_consumers --stream s --reference n state": "active (connected)\nwaiting (connected)\n",
	} {
		run(t, "rabbitmq-streams -s --formatter table "+line).WantOut(t, want)
	}
	run(t, "rabbitmqctl list_stream_group_consumers --stream s --reference other").Want(t, exitUnavailable, "does not exist")
	run(t, "stream readers other --api "+s.HTTP).Want(t, exit.NotFound, `no stream "other"`)
	for line, want := range map[string]string{
		"rabbitmq-streams stream_status s --formatter json": `"offset":4,"committed_offset":4,"first_offset":0,"readers":1,"segments":1`,
		"stream readers s --api " + s.HTTP:                  `"gone\x1b" absent 0 4`,
	} {
		if r := run(t, line); !strings.Contains(strings.Join(strings.Fields(r.Stdout), " "), want) {
			t.Errorf("%s printed %+v, want %s", line, r, want)
		}
	}
}
