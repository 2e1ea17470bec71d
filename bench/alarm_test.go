package bench

import (
	"testing"
	"time"
)

func TestAnAlarmNeverEndsEarly(t *testing.T) {
	a, err := newAlarm()
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range []time.Duration{1, 300 * time.Microsecond, 2 * time.Millisecond} {
		began := time.Now()
		if err := a.sleep(d); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took < d {
			t.Errorf("sleep(%v) returned early, after %v", d, took)
		}
	}
	if err := a.close(); err != nil {
		t.Error(err)
	}
}
