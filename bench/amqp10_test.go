package bench

import "testing"

func TestTheScenarioOfAMQP10Runs(t *testing.T) {
	t.Parallel()
	// The count exceeds the first credit and window, and a few messages span several frames.
	d := compare(t, "--against", "null", "--scenario", "amqp10", "--count", "3000", "--size", "100:200,300KiB:1")
	if r := d.Comparisons[0].Reports[0][0]; r.Total != 6000 || len(r.Problems) > 0 {
		t.Errorf("%d messages with the problems %q, want 3000 for each version and none", r.Total, r.Problems)
	}
	figures := d.History().Results["amqp10"]["mirrormq"]
	for _, key := range []string{"amqp091_rate", "amqp10_rate", "amqp10_percent"} {
		if figures[key].Value <= 0 {
			t.Errorf("the figures are %+v, want a positive %s", figures, key)
		}
	}
}
