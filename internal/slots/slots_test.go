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

// A broker gets slots for all processors even if it is limited to one processor when it creates the
// slots. A broker can be limited in this way after it has waited a long time for other brokers.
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
			t.Errorf("New(0) has %d slots, want %d", got, want)
		}
		end()
		<-done
	})
}
