package processors

import (
	"context"
	"log/slog"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

func TestGovernorUsesOneProcessorUnderLowLoad(t *testing.T) {
	type looks struct {
		n    int
		load float64
		one  bool // whether the governor should use one processor after the last sample
	}
	for name, steps := range map[string][]looks{
		"sustained low load":         {{9, 0.1, false}, {1, 0.1, true}},
		"high load after low load":   {{10, 0.1, true}, {1, 0.8, false}},
		"medium load after low load": {{10, 0.1, true}, {100, 0.7, true}},
		"medium load from the start": {{100, 0.7, false}},
		"interrupted low load":       {{9, 0.1, false}, {1, 0.65, false}, {9, 0.1, false}, {1, 0.1, true}},
	} {
		t.Run(name, func(t *testing.T) {
			var g governor
			for _, s := range steps {
				for range s.n {
					g.observe(time.Duration(s.load*float64(period)), period, false)
				}
				if g.one != s.one {
					t.Fatalf("after %+v: uses one processor = %v, want %v", s, g.one, s.one)
				}
			}
		})
	}
}

// An idle program drops to one processor, and gets all processors back when Follow returns.
func TestFollow(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0)) // The -cpu flag may have set GOMAXPROCS.
	runtime.SetDefaultGOMAXPROCS()
	all := runtime.GOMAXPROCS(0)
	if _, ok := readSchedule(ownThreads); !ok || all == 1 {
		t.Skip("needs several processors and a system that reports the run-queue delay")
	}
	t.Setenv("GOMAXPROCS", "")
	synctest.Test(t, func(t *testing.T) {
		ctx, end := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			Follow(ctx, slog.New(slog.DiscardHandler))
		}()
		<-time.After((quietPeriods + 2) * period)
		synctest.Wait()
		if got := runtime.GOMAXPROCS(0); got != 1 {
			t.Errorf("the idle program uses %d processors, want 1", got)
		}
		if got := Count(); got != all {
			t.Errorf("Count() = %d, want %d", got, all)
		}
		end()
		<-done
		if got := runtime.GOMAXPROCS(0); got != all {
			t.Errorf("%d processors after Follow returned, want %d", got, all)
		}
	})
}
