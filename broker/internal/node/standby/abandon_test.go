package standby

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// newStuckStandby returns s1, which has had no cut for the given time, because group 1 has no majority.
func newStuckStandby(t *testing.T, stuckFor time.Duration) *testBroker {
	b := newOrphan(t)
	b.unreachable, b.leaderless = []string{"b2"}, []entry.GroupID{1}
	b.drought.Store(&drought{since: time.Now().Add(-stuckFor)})
	return b
}

func TestOnlyASiteThatIsStuckForLongMayBeAbandoned(t *testing.T) {
	for _, c := range []struct {
		stuckFor  time.Duration
		isHealthy bool
		request   apitypes.PromoteRequest
		want      string
	}{
		{abandonAfter, false, apitypes.PromoteRequest{AbandonSite: true}, "<nil>"},
		{abandonAfter, false, apitypes.PromoteRequest{Force: true}, "group 1 has no majority: repair that site, or give --abandon-site"},
		{10 * time.Second, false, apitypes.PromoteRequest{AbandonSite: true}, "give --abandon-site in 20s"},
		{0, true, apitypes.PromoteRequest{AbandonSite: true}, "run mirrormq standby switch"},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newStuckStandby(t, c.stuckFor)
			if c.isHealthy {
				b.leaderless = nil
			}
			testsupport.ExpectText(t, "the promotion's error", fmt.Sprint(b.checkPromotion(c.request)), c.want)
		})
	}
}

func TestAnAbandonedSiteSendsItsRestBeforeItIsDismissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newStuckStandby(t, abandonAfter)
		b.startReplica(0)
		b.startReplica(1)
		b.receive(2, 2)
		var isDismissed atomic.Bool
		b.others = func(_ context.Context, _ string, q question) answer {
			isDismissed.Store(q.Promoted != nil)
			return answer{Ends: map[entry.GroupID]entry.Position{0: {Term: 1, Index: 5}}}
		}
		go func() { _, _ = b.Promote(t.Context(), apitypes.PromoteRequest{AbandonSite: true}) }() // The record shows the result.
		synctest.Wait()
		if b.stored().Promoted != nil || isDismissed.Load() {
			t.Fatal("BROKEN PROMISE: the standby is promoted before the site's last entries have come")
		}
		b.receive(5, 2)
		if r := b.stored(); r.Promoted == nil || r.Promoted.Takeover.Groups[0].End.Index != 5 || !isDismissed.Load() {
			t.Errorf("the record is %+v, and the site is dismissed: %v; want a promotion with entry 5", r, isDismissed.Load())
		}
	})
}

func TestAnAbandonmentThatTimesOutEndsTheHalt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newStuckStandby(t, abandonAfter)
		b.startReplica(0)
		b.startReplica(1)
		var halt atomic.Pointer[time.Duration]
		b.others = func(ctx context.Context, _ string, q question) answer {
			if q.Halt != nil && ctx.Err() == nil {
				halt.Store(q.Halt)
			}
			return answer{Ends: map[entry.GroupID]entry.Position{0: {Term: 1, Index: 5}}}
		}
		ctx, cancel := context.WithTimeout(t.Context(), restSilence/2)
		defer cancel()
		if _, err := b.Promote(ctx, apitypes.PromoteRequest{AbandonSite: true}); err == nil || b.stored().Promoted != nil || b.isPromoting.Load() {
			t.Errorf("got the error %v and the record %+v, want a standby that has given up", err, b.stored())
		}
		if d := halt.Load(); d == nil || *d != 0 {
			t.Error("the site is still halted, want a last halt of 0s")
		}
	})
}

func TestAHaltOutlastsReadingsButNotItsTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startLeader(t)
		end := r.broker.halt(t.Context(), time.Hour)[1]
		_, err := r.broker.readEnds(t.Context(), reading{Groups: []entry.GroupID{1}})
		testsupport.Must(t, err)
		r.submit()
		if last := r.status().Last; last != end {
			t.Fatalf("BROKEN PROMISE: the log has grown from %v to %v during a halt", end, last)
		}
		<-time.After(haltTime + time.Second)
		if r.status().Last == end {
			t.Errorf("the group is still halted, want it to resume after %v", haltTime)
		}
	})
}

func TestAHaltOfZeroLetsAGroupResumeAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startLeader(t)
		end := r.broker.halt(t.Context(), haltTime)[1]
		r.submit()
		r.broker.halt(t.Context(), 0)
		<-time.After(100 * time.Millisecond)
		if r.status().Last == end {
			t.Error("the group is still halted, want it to propose what has waited")
		}
	})
}

func TestTheQuestionCountsTheEntriesThatAreBeingSynced(t *testing.T) {
	for syncTime, want := range map[time.Duration]uint64{10 * time.Millisecond: 5, time.Minute: 2} {
		synctest.Test(t, func(t *testing.T) {
			b := startCompleteStandby(t)
			b.disk.SetSyncTime(func() time.Duration { return syncTime })
			b.receive(2, 5)
			if got := b.describeGroups(t.Context(), cutAt(2, 2), 2)[1].End.Index; got != want {
				t.Errorf("with syncs of %v, the group ends at entry %d, want %d", syncTime, got, want)
			}
		})
	}
}
