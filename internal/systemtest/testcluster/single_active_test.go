package testcluster

import (
	"net"
	"slices"
	"strconv"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	st "github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// The active consumer of one name dies with the leader, and that of another name must stay active. See
// rabbitmq/rabbitmq-server 7743.
func TestSingleActiveConsumersOfAStreamOutliveTheLeader(t *testing.T) {
	t.Parallel()
	r := startBrokers(t, directory(t), 3, "--stream", "127.0.0.1:0")
	open := func(b *Broker) *st.Client {
		wait.For(t, "the format level", func() bool {
			view, err := b.view(r.ctx)
			return err == nil && view.FormatLevel == topology.FormatLevel
		})
		var overview struct{ Listeners []apitypes.Listener }
		r.must(b.get(r.ctx, "/api/overview", &overview))
		i := slices.IndexFunc(overview.Listeners, func(l apitypes.Listener) bool { return l.Protocol == "stream" && l.Node == b.Name })
		return st.Open(t, net.JoinHostPort("127.0.0.1", strconv.Itoa(overview.Listeners[i].Port)), "guest", "guest")
	}
	open(r.cluster.Brokers[0]).Call(proto.OK, proto.Create, "s", st.Words(""))
	leader, err := r.cluster.Leader(r.ctx, "s")
	r.must(err)
	const dies, stays uint8 = 1, 2
	mirrors := r.cluster.Mirrors(leader)
	doomed, a, b := open(leader), open(mirrors[0]), open(mirrors[1])
	join := func(c *st.Client, id uint8) {
		c.Subscribe(id, "s", st.At(0), "single-active-consumer=true name="+strconv.Itoa(int(id)))
	}
	join(doomed, dies)
	doomed.ExpectUpdate(dies, true)(st.At(0))
	join(b, stays)
	b.ExpectUpdate(stays, true)(st.At(0))
	join(a, dies)
	join(a, stays)
	join(b, dies)
	a.Call(proto.OK, proto.DeclarePublisher, uint8(0), "p", "s")
	a.Publish(0, 0, "before")
	doomed.ExpectChunk(dies, "0:before")
	b.ExpectChunk(stays, "0:before")

	r.cluster.Kill(leader)
	a.Publish(0, 0, "before after")
	a.ExpectUpdate(dies, true)(st.At(1))
	a.ExpectChunk(dies, "1:after")
	b.ExpectChunk(stays, "1:after")
	a.ExpectSilence("s")
	b.ExpectSilence("s")
}
