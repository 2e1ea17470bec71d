package replicate

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestALandmarkCountsBeforeItsCommitAndAfterARestart(t *testing.T) {
	c := newCluster(t, 3, Config{IsLandmark: func(payload []byte) bool { return string(payload) == "landmark" }})
	leader, mirror := c.elect(t), c[1]
	expect := func(want uint64) {
		t.Helper()
		flush(t, leader)
		pass(t, leader, mirror)
		if got := mirror.node.LastLandmark(); got != want {
			t.Fatalf("the last landmark is %d, want %d", got, want)
		}
	}
	index, err := leader.node.Propose([]byte("landmark"))
	testsupport.Must(t, err)
	expect(index)
	_, err = leader.node.Propose([]byte("ordinary"))
	testsupport.Must(t, err)
	expect(index)
	testsupport.Must(t, leader.node.ProposeConfChange(&raftpb.ConfChange{Type: raftpb.ConfChangeRemoveNode.Enum(), NodeId: new(uint64(3))}))
	expect(index + 2)
	flush(t, mirror)
	testsupport.Must(t, mirror.start())
	expect(index + 2)
}
