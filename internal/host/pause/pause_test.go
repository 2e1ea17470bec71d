package pause

import (
	"testing"
	"time"
)

func TestEachPauseIsCountedOnce(t *testing.T) {
	now := time.Unix(1000, 0)
	d := New(func() time.Time { return now })
	expect := func(want uint32) {
		t.Helper()
		if got := d.Epoch(); got != want {
			t.Errorf("the epoch is %d, want %d", got, want)
		}
	}
	for range 10 {
		now = now.Add(Threshold)
		d.Beat()
	}
	expect(0)
	now = now.Add(Threshold + 1)
	expect(1)
	expect(1)
	now = now.Add(Threshold + 1)
	d.Beat() // Beat may notice the pause before Epoch does.
	expect(2)
	if len(d.Paused()) != 1 {
		t.Error("the Paused channel was not signalled")
	}
	if (*Detector)(nil).Epoch() != 0 {
		t.Error("a nil Detector should stay at epoch 0")
	}
}
