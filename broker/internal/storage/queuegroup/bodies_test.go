package queuegroup

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// If a delivery includes its body, the consumer's broker does not read the body from its own replica of
// the group. The leader therefore need not tell that replica at once that the entry is committed.
func TestOnlySmallBodiesAreInlinedForMirrors(t *testing.T) {
	for _, c := range []struct {
		name         string
		remote       bool
		size         int
		along, tells bool
	}{
		{"small body", true, 100, true, false},
		{"large body", true, maxInlineToMirror, false, true},
		{"small body, to the leader's own broker", false, 100, false, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			u := newLeaderUnderTest(t, "b1")
			mirrors := &fakeMirrors{}
			u.setCluster(mirrors)
			u.JoinCluster(mirrors)
			b1 := u.peers[0]
			if !c.remote {
				b1.Self, b1.Local = "b1", &base.Table[entry.GroupID, *gateway.Server]{}
				b1.Local.Put(1, u.Server)
				b1.SetLeader("b1", 1)
				u.run()
			}
			var ref entry.Ref
			b1.to.Deliver = func(deliveries []queue.Delivery, _ entry.GroupID, _ uint32) { ref = deliveries[0].Ref }
			b1.consume(1)
			u.run()

			ops := queueargs.AppendPublish(raftgroup.TakeOps(), []entry.QueueID{linkQueue}, nil, nil, []byte{0, 0}, c.size)
			b1.Submit(&gateway.Submission{Ops: append(ops, make([]byte, c.size)...)})
			u.run()
			if ref.Index == 0 {
				t.Fatal("nothing was delivered, want one delivery")
			}
			if body, along := b1.Inline.Take(ref); along != c.along || (along && len(body) != int(ref.Size)) {
				t.Errorf("the delivery carried %d bytes of body; body included = %v, want %v", len(body), along, c.along)
			}
			if mirrors.told != c.tells {
				t.Errorf("the leader told the copy about the commit: %v, want %v", mirrors.told, c.tells)
			}
		})
	}
}

// fakeMirrors gives every broker a replica of the group, and records a call of TellCommits.
type fakeMirrors struct {
	Cluster
	gateway.Peers
	told bool
}

func (*fakeMirrors) Votes(entry.GroupID, string) bool { return true }
func (*fakeMirrors) Alone() bool                      { return false }
func (*fakeMirrors) HasRoom(string, int) bool         { return true }
func (m *fakeMirrors) TellCommits(string)             { m.told = true }
