package httpserver

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func TestABrokerShowsThePromotionsThatItHasMissed(t *testing.T) {
	of := func(group uint32, term uint64, second int64, clean bool) apitypes.Promotion {
		return apitypes.Promotion{Group: group, Term: term, When: time.Unix(second, 0), Clean: clean}
	}
	for _, c := range []struct {
		name  string
		total uint64
		want  string
	}{
		{"after a restart", 1, "2/3 1/3 1/2 total 3, unclean 1"},
		{"with a history that has forgotten some", 2, "1/3 total 2, unclean 0"},
	} {
		cluster := apitypes.Cluster{Promotions: []apitypes.Promotion{of(1, 3, 20, true)}, PromotionsTotal: c.total}
		for range 2 { // Both other brokers report the same.
			addPromotions(&cluster, []apitypes.Promotion{of(2, 3, 30, true), of(1, 3, 21, true), of(1, 2, 10, false)})
		}
		got := ""
		for _, p := range cluster.Promotions {
			got += fmt.Sprintf("%d/%d ", p.Group, p.Term)
		}
		got += fmt.Sprintf("total %d, unclean %d", cluster.PromotionsTotal, cluster.PromotionsUnclean)
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestAPromotionIsShownAsItsWitnessHasRecordedIt(t *testing.T) {
	of := func(to, reason string, second int64, leaderless float64, clean bool) apitypes.Promotion {
		return apitypes.Promotion{From: "b1", To: to, Reason: reason, When: time.Unix(second, 0), Leaderless: leaderless, Clean: clean}
	}
	for name, c := range map[string]struct{ witness, sleeper apitypes.Promotion }{
		"a report that was read late":   {of("b2", "silent", 10, 300, true), of("b2", "silent", 20, 300, true)},
		"a guess, with a slow clock":    {of("b2", "silent", 10, 300, true), of("b2", "raft", 5, 0, true)},
		"a guess that hides a loss":     {of("b2", "gone", 10, 300, false), of("b2", "gone", 9, 300, true)},
		"a leader that succeeds itself": {of("b1", "silent", 21, 6000, true), of("b1", "silent", 20, 300, true)},
	} {
		for _, pair := range [][]apitypes.Promotion{{c.witness, c.sleeper}, {c.sleeper, c.witness}} {
			var cluster apitypes.Cluster
			addPromotions(&cluster, pair[:1])
			cluster.PromotionsTotal = 200 // The history has forgotten some.
			addPromotions(&cluster, pair[1:])
			isCounted := cluster.PromotionsTotal == 200 && (cluster.PromotionsUnclean == 0) == c.witness.Clean
			if !reflect.DeepEqual(cluster.Promotions, []apitypes.Promotion{c.witness}) || !isCounted {
				t.Errorf("%s: got %+v, want only %+v, counted once", name, cluster, c.witness)
			}
		}
	}
}
