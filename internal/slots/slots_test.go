package slots

import (
	"context"
	"log/slog"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/processors"
)

// A broker gets slots for all processors even if it starts while limited to one, for example after
// a long wait for other brokers.
func TestSlotCountCoversAllProcessors(t *testing.T) {
	t.Setenv("GOMAXPROCS", "")
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	runtime.SetDefaultGOMAXPROCS()
	want := cap(New(0).free)
	synctest.Test(t, func(t *testing.T) {
		ctx, end := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			processors.Follow(ctx, slog.New(slog.DiscardHandler))
		}()
		<-time.After(time.Second)
		if got := cap(New(0).free); got != want {
			t.Errorf("%d slots, want %d", got, want)
		}
		end()
		<-done
	})
}
