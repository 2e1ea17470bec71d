package httpserver

import (
	"fmt"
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
