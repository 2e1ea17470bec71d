package standby

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// newOrphan returns s1 after the loss of the active site. Its cut is as new as that of s2.
func newOrphan(t *testing.T) *testBroker {
	b := newBroker(t, "s1", Record{Cut: cutAt(2, 2)})
	b.unreachable = []string{"b1", "b2"}
	b.hasListened.Store(true)
	b.reports.Put("s2", &apitypes.Standby{CompleteUpTo: time.Now()})
	return b
}

func TestAPromotionIsRefusedWhileItMayLoseMore(t *testing.T) {
	loseOther := func(b *testBroker) { b.unreachable = append(b.unreachable, "s2") }
	activate := func(m *memberlist.Members) { m.Named("s1").State = memberlist.Active }
	for _, c := range []struct {
		change func(*testBroker)
		force  bool
		want   string
	}{
		{func(*testBroker) {}, false, "<nil>"},
		{loseOther, true, "<nil>"},
		{loseOther, false, "the standby s2 can't be reached"},
		{func(b *testBroker) { b.changeMembers(activate) }, true, "s1 is no standby"},
		{func(b *testBroker) { b.record.Store(&Record{}) }, true, "has not been complete yet"},
		{func(b *testBroker) { b.hasListened.Store(false) }, true, "has only just started"},
		{func(b *testBroker) { b.unreachable = nil }, true, "s1 still reaches a majority"},
		{func(b *testBroker) { b.reports.Get("s2").ReachesActive = true }, true, "s2 still reaches a majority"},
		{func(b *testBroker) { b.reports.Get("s2").CompleteUpTo = time.Now().Add(time.Minute) }, true, "s2 has 1m0s more than s1"},
		{func(b *testBroker) {
			b.others = func(context.Context, string, question) answer { return answer{Refusal: errPromoting.Error()} }
		}, true, "s2 has not agreed"},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newOrphan(t)
			c.change(b)
			_, err := b.Promote(t.Context(), apitypes.PromoteRequest{Force: c.force})
			testsupport.ExpectText(t, "the promotion's error", fmt.Sprint(err), c.want)
			if isRecorded := b.stored().Promoted != nil; isRecorded != (err == nil) {
				t.Errorf("after the error %v, the promotion is recorded: %v", err, isRecorded)
			}
		})
	}
}

// Salvage and the redelivered flags rely on the takeover's cut.
func TestATakeoverNamesTheCutThatIsPromoted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newOrphan(t)
		b.others = func(context.Context, string, question) answer {
			b.record.Store(&Record{Cut: cutAt(3, 3)})
			return answer{}
		}
		_, err := b.Promote(t.Context(), apitypes.PromoteRequest{})
		testsupport.Must(t, err)
		if r := b.stored(); r.Promoted.Takeover.Cut.Of(1) != r.Cut.Of(1) {
			t.Errorf("the takeover names %v, want the promoted cut %v", r.Promoted.Takeover.Cut.Of(1), r.Cut.Of(1))
		}
	})
}

func TestAfterATakeoverOnlyTheStandbysOfThatClusterRejoin(t *testing.T) {
	ours := &entry.Takeover{Broker: "s2", From: twoSites().Cluster}
	for _, c := range []struct {
		name     string
		takeover *entry.Takeover
		rejoins  bool
	}{{"s1", ours, true}, {"b1", ours, false}, {"s1", &entry.Takeover{From: 78, Earlier: ours}, false}} {
		synctest.Test(t, func(t *testing.T) {
			b := newBroker(t, c.name, Record{})
			b.OnTakeover(&memberlist.Members{Takeover: c.takeover})
			r := b.stored()
			if r.Takeover == nil || (r.Rejoin != nil) != c.rejoins || errors.As(b.Life.Failure(), new(Superseded)) == c.rejoins {
				t.Errorf("%s records %+v and ends with %v, want it to rejoin: %v", c.name, r, b.Life.Failure(), c.rejoins)
			}
		})
	}
}

func TestASwitchNeedsBothSitesWhole(t *testing.T) {
	for want, change := range map[string]func(*testBroker){
		"promote --abandon-site":          func(b *testBroker) { b.leaderless = []entry.GroupID{1} },
		"<nil>":                           func(*testBroker) {},
		"b2 can't be reached":             func(b *testBroker) { b.unreachable = []string{"b2"} },
		"the standby s2 can't be reached": func(b *testBroker) { b.unreachable = []string{"s2"} },
		"s2 would block all publishers":   func(b *testBroker) { b.reports.Get("s2").Alarm = "low on disk" },
		"s1 has not caught up":            func(b *testBroker) { b.reports.Get("s1").CatchingUp = true },
		"s2 has not caught up":            func(b *testBroker) { b.reports.Get("s2").CompleteUpTo = time.Now().Add(-time.Minute) },
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newBroker(t, "b1", Record{})
			for _, name := range b.Layout.Standbys() {
				b.reports.Put(name, &apitypes.Standby{CompleteUpTo: time.Now()})
			}
			change(b)
			testsupport.ExpectText(t, "the switch's error", fmt.Sprint(b.CheckSwitch()), want)
		})
	}
}
