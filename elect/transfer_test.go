package elect

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestLeadershipStaysWhereAnOperatorPutIt(t *testing.T) {
	l := newLone(t)
	l.Receive(l.now, "b1", Message{Kind: Transferring, Group: 7, Term: 1, Name: "b2", Reason: Ordered})
	l.led()
	if at, ok := l.lead(time.Minute); ok {
		t.Fatalf("transferred after %v, want no balancing after an operator's transfer", at)
	}
	// Balancing resumes once the leader changes for another reason.
	l.local = LocalState{Term: 3, Leader: "b3", Last: l.local.Last}
	l.SetState(l.now, l.local)
	l.local.Role, l.local.Term, l.local.Leader = Leader, 4, "b2"
	l.local.Mirrors = []Mirror{{"b1", 200, true}, {"b3", 200, true}}
	l.SetState(l.now, l.local)
	l.take()
	if _, ok := l.lead(time.Minute); !ok {
		t.Error("leadership did not go back to the preferred broker")
	}
}

// The reason for a transfer is announced on one connection, and raft's own transfer message travels
// on another.
func TestTransferReasonMayArriveAfterTheTransfer(t *testing.T) {
	l := newLone(t)
	l.led()
	l.Receive(l.now, "b1", Message{Kind: Transferring, Group: 7, Term: 1, Name: "b2", Reason: Ordered})
	var reasons []Reason
	for _, a := range l.Actions(nil) {
		if a.Kind == Promoted {
			reasons = append(reasons, a.Promotion.Reason)
		}
	}
	if len(reasons) != 1 || reasons[0] != Ordered {
		t.Errorf("the promotions have reasons %v, want only Ordered", reasons)
	}
	if at, ok := l.lead(time.Minute); ok {
		t.Errorf("transferred after %v, want no balancing after an operator's transfer", at)
	}
}

func TestARefusedTransferTellsASilentBrokerFromADeadOne(t *testing.T) {
	l := newLone(t)
	l.led()
	l.PeerDown(l.now, "b1")
	for name, want := range map[string]string{"b1": "b1 is not alive", "b3": "b3 is reachable, but doesn't answer"} {
		if err := l.TransferTo(l.now.Add(activeLifetime), name); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("TransferTo returned %v, want %q", err, want)
		}
	}
}

func TestBrokersThatStopTogetherDoNotHandLeadershipToOneAnother(t *testing.T) {
	l := newLone(t)
	l.Receive(l.now, "b1", Message{Kind: Transferring, Group: 7, Term: 1, Name: "b2", Reason: HandedOver})
	l.led()
	if err := l.TransferTo(l.now, "b1"); !errors.Is(err, errTransfer) {
		t.Errorf("TransferTo a stopping broker returned %v, want ErrTransfer", err)
	}
	l.HandOver(l.now)
	if got := transfers(l); len(got) != 1 || got[0] != "b3" {
		t.Fatalf("transferred leadership to %v, want b3", got)
	}
	if !l.HasSuccessors() {
		t.Error("HasSuccessors is false although b3 can take over")
	}
	l.Receive(l.now, "b3", Message{Kind: Transferring, Group: 7, Term: 3, Name: "b2", Reason: HandedOver})
	for range 10 {
		l.now = l.now.Add(100 * millisecond)
		l.SetState(l.now, l.local)
		if got := transfers(l); len(got) > 0 {
			t.Fatalf("transferred leadership to %v, want no transfer", got)
		}
	}
	if l.HasSuccessors() {
		t.Error("HasSuccessors is true although all brokers are stopping")
	}
	// A restarted broker can take over again.
	l.PeerDown(l.now, "b1")
	l.PeerUp(l.now, "b1")
	l.SetState(l.now, l.local)
	if got := transfers(l); len(got) != 1 || got[0] != "b1" {
		t.Errorf("transferred leadership to %v, want b1", got)
	}
}

// A whole cluster may be stopped at once, so mirrors also announce that they are stopping.
func TestAStoppingMirrorIsNotChosenAsSuccessor(t *testing.T) {
	mirror := newLone(t)
	mirror.HandOver(mirror.now)
	told := make(map[string]int)
	for range 20 {
		for _, a := range mirror.Actions(nil) {
			if a.Kind == Send && a.Message.Kind == Stopping {
				told[a.To]++
			}
		}
		mirror.now = mirror.now.Add(BeatInterval / 2)
		mirror.Tick(mirror.now)
	}
	if told["b1"] != 10 || told["b3"] != 10 {
		t.Errorf("Stopping messages per broker: %v, want 10 each for b1 and b3", told)
	}
	l := newLone(t)
	l.led()
	for _, name := range []string{"b1", "b3"} {
		l.Receive(l.now, name, Message{Kind: Stopping, Group: 7})
	}
	l.HandOver(l.now)
	if got := transfers(l); len(got) > 0 || l.HasSuccessors() {
		t.Errorf("transferred leadership to %v, want no transfer and no successors", got)
	}
}

// transfers drains the actions and returns the targets of TransferLeader.
func transfers(l *lone) (to []string) {
	for _, a := range l.Actions(nil) {
		if a.Kind == TransferLeader {
			to = append(to, a.To)
		}
	}
	return to
}
