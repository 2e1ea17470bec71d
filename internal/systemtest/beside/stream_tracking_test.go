package beside

import (
	"testing"

	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

func TestTheAPICreatesASuperStreamAndShowsItsTracking(t *testing.T) {
	a, c := startStreamProtocol(t)
	const super = "stream/super-streams/%2F/s"
	for _, wrong := range []string{`{}`, `{"partitions":0}`, `{"partitions":"x"}`, `{"partitions":1,"binding-keys":"a"}`} {
		a.expect("PUT", super, wrong, 400, "")
	}
	a.expect("PUT", super, `{"binding-keys":"eu, us","arguments":{"max-length-bytes":"5000"}}`, 204, "")
	a.expect("PUT", super, `{"partitions":"2"}`, 400, "already")
	a.expect("GET", "queues/%2F/s-us", "", 200, `"x-max-length-bytes":5000`)
	a.expect("GET", "bindings/%2F/e/s/q/s-us", "", 200, `"x-stream-partition-order":1`)
	c.Call(proto.OK, proto.DeclarePublisher, uint8(1), "p", "s-eu")
	c.SendWords(1, 7, "m")
	c.Send(proto.StoreOffset, "n", "s-eu", uint64(3))
	a.become("GET", "stream/%2F/s-eu/tracking?type=offset", "", 200, `{"offsets":{"n":3}}`)
	a.become("GET", "stream/%2F/s-eu/tracking?type=writer", "", 200, `{"writers":{"p":7}}`)
	a.expect("GET", "stream/%2F/s-us/tracking", "", 200, `"offsets":{}`)
	a.expect("GET", "stream/%2F/none/tracking", "", 404, "")
}
