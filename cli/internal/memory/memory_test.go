package memory

import (
	"log/slog"
	"math"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

func TestTheGovernor(t *testing.T) {
	const mib = 1 << 20
	type sample struct {
		periods         int    // number of identical samples; the action "wait" is expected for all but the last
		allocated, held uint64 // in MiB; the first number is the amount allocated per sample
		want            action
	}
	for name, samples := range map[string][]sample{
		"a load ends":                      {{20, 500, 100, wait}, {quietPeriods, 2, 100, release}},
		"a load pauses briefly":            {{3, 500, 100, wait}, {quietPeriods - 1, 0, 100, wait}, {1, 500, 100, wait}, {quietPeriods, 0, 100, release}},
		"too little to release":            {{quietPeriods, 0, 5, sleep}},
		"a second release needs growth":    {{quietPeriods, 0, 50, release}, {quietPeriods, 0, 18, sleep}, {quietPeriods, 0, 19, release}},
		"a large heap stays in use":        {{quietPeriods, 0, 1000, release}, {quietPeriods, 0, 600, sleep}},
		"the baseline falls with the heap": {{quietPeriods, 0, 1000, release}, {quietPeriods, 0, 20, sleep}, {quietPeriods, 0, 60, release}},
	} {
		t.Run(name, func(t *testing.T) {
			var g governor
			var u usage
			for i, l := range samples {
				for n := range l.periods {
					u.allocated, u.held = u.allocated+l.allocated*mib, l.held*mib
					want := wait
					if n == l.periods-1 {
						want = l.want
					}
					if got := g.observe(u, false); got != want {
						t.Fatalf("step %d, sample %d of %d: observe returned action %d, want %d", i, n+1, l.periods, got, want)
					}
				}
				if l.want == release { // The simulated release halves the memory, or leaves 10 MiB if at most 50 MiB were held.
					u.held = max(u.held/2, 10*mib)
					if l.held <= 50 {
						u.held = 10 * mib
					}
					g.released(u)
				}
			}
		})
	}
}

// The memory of a burst is released to the system, including memory in pools.
func TestFree(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	before := read()
	burst := make([][]byte, 64)
	for i := range burst {
		burst[i] = make([]byte, 1<<20)
	}
	runtime.KeepAlive(burst)
	full := read()
	burst = nil
	free()
	after := read()
	if full.held < before.held+60<<20 || full.allocated < before.allocated+64<<20 || after.held > before.held+8<<20 {
		t.Errorf("the program held %d MiB before, %d MiB during and %d MiB after a burst of 64 MiB; want the memory to rise and fall back", before.held>>20, full.held>>20, after.held>>20)
	}
}

func TestACollectionIsNoticed(t *testing.T) {
	done := collected()
	runtime.GC()
	<-done
}

func TestTheLimitFollowsTheControlGroup(t *testing.T) {
	const mib = 1 << 20
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	t.Setenv("GOMEMLIMIT", "")
	synctest.Test(t, func(t *testing.T) {
		var current atomic.Uint64
		followLimit(t.Context(), slog.New(slog.DiscardHandler), func() (uint64, error) {
			if n := current.Load(); n > 0 {
				return n, nil
			}
			return 0, memlimit.ErrNoLimit
		})
		for group, want := range map[uint64]int64{
			0: math.MaxInt64, 20 * mib: 10 * mib, 64 * mib: 48 * mib, 100 * mib: 84 * mib, 1000 * mib: 900 * mib,
		} {
			current.Store(group)
			<-time.After(limitPeriod)
			synctest.Wait()
			if got := debug.SetMemoryLimit(-1); got != want {
				t.Errorf("with a control group limit of %d MiB: Go's limit = %d MiB, want %d MiB", group/mib, got/mib, want/mib)
			}
		}
	})
}

func TestGOMEMLIMITTakesPrecedence(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(123 << 30))
	t.Setenv("GOMEMLIMIT", "off")
	followLimit(t.Context(), slog.New(slog.DiscardHandler), memlimit.Limit(1<<30))
	if got := debug.SetMemoryLimit(-1); got != 123<<30 {
		t.Errorf("the limit is %d, want it unchanged because GOMEMLIMIT is set", got)
	}
}

func TestAStarvedProgramIsNotQuiet(t *testing.T) {
	var g governor
	for range 2 * quietPeriods {
		if got := g.observe(usage{held: 100 << 20}, true); got != wait {
			t.Fatalf("observe returned action %d, want the action \"wait\"", got)
		}
	}
}
