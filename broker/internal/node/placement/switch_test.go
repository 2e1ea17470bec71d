package placement

import (
	"errors"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func withStandby(t *testing.T) *memberlist.Members {
	m := FoundingMembers(LayoutConfig{Cluster: []string{"b1", "b2", "b3"}}, 1).NextVersion()
	m.Cluster = 1
	m, err := JoinStandby(m, "s1", "s1:6222", 7)
	testsupport.Must(t, err)
	return m
}

func TestAStandbyWithoutItsDataReplacesItself(t *testing.T) {
	m := withStandby(t)
	if again, err := JoinStandby(m, "s1", "s1:6222", 7); again != nil || err != nil {
		t.Errorf("a repeated request gives %+v and the error %v, want no change", again, err)
	}
	next, err := JoinStandby(m, "s1", "s1:6222", 8)
	testsupport.Must(t, err)
	if !next.Valid() || next.Member(4).State != memberlist.Removed || next.Named("s1").State != memberlist.Standby {
		t.Errorf("the members are %+v, want a new standby in place of the old one", next.Brokers)
	}
	if _, err := JoinStandby(m, "b1", "s2:6222", 9); !errors.Is(err, ErrNameTaken) {
		t.Errorf("a standby with a voter's name gets %v, want ErrNameTaken", err)
	}
}

func TestASwitchEndsIfItsStandbyIsRemoved(t *testing.T) {
	up := func(number uint64) bool { return number <= 3 }
	m, err := BeginSwitch(withStandby(t))
	testsupport.Must(t, err)
	if waiting, _ := PredictBalanced(m, up); !waiting.IsSwitching() || len(sharesOf(waiting)) != 3 {
		t.Fatalf("the members are %+v, want the active site to wait for its standby", waiting.Brokers)
	}
	m, err = Drain(m, "s1", true)
	testsupport.Must(t, err)
	if after, moves := PredictBalanced(m, up); after.IsSwitching() || len(sharesOf(after)) != 3 || moves != 0 {
		t.Errorf("the members are %+v after %d moves, want the active site as it was", after.Brokers, moves)
	}
}
