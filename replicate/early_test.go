package replicate

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// earlyCounter is a fakeLog that counts its early appends.
type earlyCounter struct {
	*fakeLog
	early int
}

func (l *earlyCounter) AppendEarly(g entry.GroupID, entries []Entry, state *HardState, done func(error)) {
	l.early++
	l.Append(g, entries, state, done)
}

func TestNoEntryIsEarlyOnceAnotherMemberIsProposed(t *testing.T) {
	m := sole(t, Config{})
	log := &earlyCounter{fakeLog: m.log}
	m.node.writer.log = log
	proposeMarked := func(when string) {
		t.Helper()
		propose(t, m, when)
		m.node.MarkEarly()
		testsupport.Must(t, m.advance())
		if log.early != 1 {
			t.Fatalf("%s, %d appends were early; want only the first", when, log.early)
		}
	}
	proposeMarked("before the change")
	testsupport.Must(t, m.node.ProposeConfChange(&raftpb.ConfChange{Type: raftpb.ConfChangeAddLearnerNode.Enum(), NodeId: new(uint64(2))}))
	testsupport.Must(t, m.advance())
	proposeMarked("while the change is pending")
	if len(m.sent) > 0 {
		t.Fatalf("%d messages were sent, want none before the change is durable", len(m.sent))
	}
	flush(t, m)
	proposeMarked("after the change")
}
