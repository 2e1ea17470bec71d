package brokertest

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

var admission struct {
	turn    sync.Mutex   // held by the test that is admitted next
	tests   sync.Map     // the admitted tests
	running atomic.Int32 // the number of admitted tests that are still running
}

// Admit delays a cluster test until there is spare CPU time, or until no other cluster test runs.
// Too many brokers at once would miss heartbeats and lose their leaders. A fixed limit is not
// enough, because capacity depends on the machine's load and on the race detector.
func Admit(t testing.TB) {
	if _, admitted := admission.tests.LoadOrStore(t, true); admitted {
		return
	}
	admission.turn.Lock()
	defer admission.turn.Unlock()
	// A test adds load only after it is admitted, so the timers don't show that load at once. Therefore
	// the number of tests has a limit too. Under the race detector, one cluster can keep two
	// processors busy.
	limit := int32(2 * runtime.GOMAXPROCS(0))
	if testsupport.HasRaceDetector() {
		limit = int32(runtime.GOMAXPROCS(0) / 2)
	}
	for admission.running.Load() > 0 && (!timersArePunctual() || admission.running.Load() >= limit) {
	}
	admission.running.Add(1)
	t.Cleanup(func() { admission.running.Add(-1) })
}

// timersArePunctual reports whether ten timers in a row are late by less than 5 ms on average.
func timersArePunctual() bool {
	const timers, each, late = 10, 15 * time.Millisecond, 5 * time.Millisecond
	began := time.Now()
	for range timers {
		<-time.After(each)
	}
	return time.Since(began) < timers*(each+late)
}
