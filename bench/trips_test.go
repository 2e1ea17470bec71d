package bench

import (
	"io"
	"testing"

	"github.com/mirrormq/mirrormq/bench/report"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/trips"
)

// If the brokers found a way around the relays, every build would seem to need no round trips. A busy machine
// only adds time, so the test has no upper bounds.
func TestAConfirmCrossesTheSlowNetwork(t *testing.T) {
	t.Parallel()
	scenario, err := named(report.RoundTrips)
	testsupport.Must(t, err)
	ours := mirrorMQ(launch.MirrorMQ{Binary: program(t)})
	comparison, err := Compare(t.Context(), []Peer{ours}, t.TempDir(), scenario[0], 1, io.Discard)
	testsupport.Must(t, marked(err))
	took := map[string]float64{}
	for _, row := range comparison.Reports[0][0].Patterns {
		took[row.Key] = row.Rate
		t.Logf("%s: %.2f", row.Name, row.Rate)
	}
	if want := 2 * len(trips.Steps); len(took) != want {
		t.Errorf("there are %d distinct rows, want %d", len(took), want)
	}
	for key, least := range map[string]float64{"confirm_by_name_best": 1, "by_name_in_bulk_best": 1} {
		if took[key] < least {
			t.Errorf("%s took %.2f round trips, want at least %v", key, took[key], least)
		}
	}
}
