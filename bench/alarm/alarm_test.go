package alarm

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestAnAlarmNeverEndsEarly(t *testing.T) {
	a, err := New()
	testsupport.Must(t, err)
	for _, d := range []time.Duration{1, 300 * time.Microsecond, 2 * time.Millisecond} {
		began := time.Now()
		testsupport.Must(t, a.Sleep(d))
		if took := time.Since(began); took < d {
			t.Errorf("Sleep(%v) returned early, after %v", d, took)
		}
	}
	if err := a.Close(); err != nil {
		t.Error(err)
	}
}
