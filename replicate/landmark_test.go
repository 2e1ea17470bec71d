package replicate

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/internal/model/entry"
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

func TestAMemberAssumesALandmarkInEntriesThatItHasNotSeen(t *testing.T) {
	config := Config{ID: 1, Voters: []uint64{1, 2, 3}, IsLandmark: func([]byte) bool { return false }}
	m := newMember(config)
	at := entry.Position{Term: 1, Index: 9}
	_, err := m.install(checkpoint{at, make([]Entry, at.Index), m.node.Members()})
	testsupport.Must(t, err)
	if got := m.node.LastLandmark(); got != at.Index {
		t.Errorf("BROKEN PROMISE: after a checkpoint at %d, the last landmark is %d", at.Index, got)
	}
	config.Promised = at
	if got := newMember(config).node.LastLandmark(); got < at.Index {
		t.Errorf("BROKEN PROMISE: after the loss of a log up to %d, the last landmark is %d", at.Index, got)
	}
}

// Otherwise nobody could apply the last landmark, and no proof would succeed until the log had grown.
func TestALandmarkEndsWithItsReplacedEntry(t *testing.T) {
	m := newMember(Config{ID: 1, Voters: []uint64{1, 2, 3}, IsLandmark: func(payload []byte) bool { return len(payload) > 0 }})
	testsupport.Must(t, m.node.Step(appendOf(1, 0, 0, 0, Entry{Term: 1, Index: 1}, Entry{Term: 1, Index: 2, Payload: []byte("landmark")})))
	flush(t, m)
	testsupport.Must(t, m.node.Step(appendOf(2, 0, 0, 0, Entry{Term: 2, Index: 1})))
	flush(t, m)
	if got := m.node.LastLandmark(); got != 1 {
		t.Errorf("the last landmark is %d, want the log's end 1", got)
	}
}
