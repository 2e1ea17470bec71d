package memory

import (
	"log/slog"
	"math"
	"runtime"
	"runtime/debug"
	"testing"
	"time"
)

func TestTheGovernor(t *testing.T) {
	const mib = 1 << 20
	type look struct {
		periods         int    // number of identical samples; all but the last must return wait
		allocated, held uint64 // in MiB; allocated is per sample
		want            action
	}
	for name, looks := range map[string][]look{
		"a load ends":          {{20, 500, 100, wait}, {calm, 2, 100, giveBack}},
		"it pauses":            {{3, 500, 100, wait}, {calm - 1, 0, 100, wait}, {1, 500, 100, wait}, {calm, 0, 100, giveBack}},
		"nothing to give back": {{calm, 0, 5, sleep}},
		"again and again":      {{calm, 0, 50, giveBack}, {calm, 0, 18, sleep}, {calm, 0, 19, giveBack}},
		"much is needed":       {{calm, 0, 1000, giveBack}, {calm, 0, 600, sleep}},
		"no more":              {{calm, 0, 1000, giveBack}, {calm, 0, 20, sleep}, {calm, 0, 60, giveBack}},
	} {
		t.Run(name, func(t *testing.T) {
			var g governor
			var u usage
			for i, l := range looks {
				for n := range l.periods {
					u.allocated, u.held = u.allocated+l.allocated*mib, l.held*mib
					want := wait
					if n == l.periods-1 {
						want = l.want
					}
					if got := g.look(u, false); got != want {
						t.Fatalf("step %d, sample %d of %d: action %d, want %d", i, n+1, l.periods, got, want)
					}
				}
				if l.want == giveBack { // A release halves the memory. From 50 MiB or less it leaves 10 MiB.
					u.held = max(u.held/2, 10*mib)
					if l.held <= 50 {
						u.held = 10 * mib
					}
					g.gaveBack(u)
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
		t.Errorf("held %d MiB before, %d during and %d after a burst of 64 MiB; want it to rise and fall back", before.held>>20, full.held>>20, after.held>>20)
	}
}

func TestACollectionIsNoticed(t *testing.T) {
	done := collected()
	runtime.GC()
	<-done
}

func TestTheLimitWithinAControlGroup(t *testing.T) {
	const mib = 1 << 20
	for group, want := range map[int64]int64{
		0: math.MaxInt64, 20 * mib: 10 * mib, 64 * mib: 48 * mib, 100 * mib: 84 * mib, 1000 * mib: 900 * mib,
	} {
		if got := limitWithin(group); got != want {
			t.Errorf("group of %d MiB: %d MiB, want %d", group/mib, got/mib, want/mib)
		}
	}
}

func TestGOMEMLIMITComesFirst(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(123 << 30))
	t.Setenv("GOMEMLIMIT", "off")
	l := limiter{logger: slog.New(slog.DiscardHandler), group: 1}
	l.follow(time.Now())
	if got := debug.SetMemoryLimit(-1); got != 123<<30 {
		t.Errorf("the limit is %d, want it unchanged because GOMEMLIMIT is set", got)
	}
	t.Setenv("GOMEMLIMIT", "")
	l.follow(time.Now())
	if got := debug.SetMemoryLimit(-1); got == 123<<30 {
		t.Error("the limit does not follow the control group")
	}
}

func TestAStarvedProgramIsNotCalm(t *testing.T) {
	var g governor
	for range 2 * calm {
		if got := g.look(usage{held: 100 << 20}, true); got != wait {
			t.Fatalf("action %d, want it to wait", got)
		}
	}
}
