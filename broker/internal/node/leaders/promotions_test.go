package leaders

import (
	"log/slog"
	"testing"

	"github.com/mirrormq/mirrormq/elect"
)

func TestAPromotionThatIsReportedTwiceCountsOnce(t *testing.T) {
	h := NewPromotions(slog.New(slog.DiscardHandler))
	for _, p := range []elect.Promotion{{Group: 1, Term: 5}, {Group: 2, Term: 5}, {Group: 1, Term: 5}, {Group: 1, Term: 6}} {
		h.add(p)
	}
	if last, total, unclean := h.Recent(); len(last) != 3 || total != 3 || unclean != 3 {
		t.Errorf("got %d promotions, the total %d and %d unclean ones, want 3 each", len(last), total, unclean)
	}
}
