package queuegroup

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// A delivery that includes its body needs no read from the copy on the consumer's broker. So that
// copy need not learn of the commit at once.
func TestFewBodiesGoToABrokerThatHasACopy(t *testing.T) {
	for _, c := range []struct {
		name         string
		wants        bool
		size         int
		along, tells bool
	}{
		{"few", true, 100, true, false},
		{"much", true, fewBytes, false, true},
		{"few, to an earlier release", false, 100, false, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			u := newLeaderUnderTest(t, "b1")
			u.config.HasCopy = func(string) bool { return true }
			tells := false
			u.JoinCluster(gateway.Peers{TellCommits: func(string) { tells = true }})
			b1 := u.peers[0]
			b1.Configure(func(to *gateway.Config) { to.WantsBodies = func(string) bool { return c.wants } })
			b1.resets()
			b1.returns()
			var ref entry.Ref
			b1.to.Deliver = func(deliveries []queue.Delivery, _ uint32) { ref = deliveries[0].Ref }
			b1.consume(1)
			u.run()

			ops := queueargs.AppendPublish(raftgroup.TakeOps(), []entry.QueueID{linkQueue}, nil, nil, []byte{0, 0}, c.size)
			b1.Submit(&raftgroup.Submission{Ops: append(ops, make([]byte, c.size)...)})
			u.run()
			if ref.Index == 0 {
				t.Fatal("nothing was delivered")
			}
			if body, along := b1.TakeBody(ref); along != c.along || along && len(body) != int(ref.Size) {
				t.Errorf("a body of %d bytes was included: %v, want %v", len(body), along, c.along)
			}
			if tells != c.tells {
				t.Errorf("the copy was told of the commit: %v, want %v", tells, c.tells)
			}
		})
	}
}
