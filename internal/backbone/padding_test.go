package backbone

import (
	"bytes"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestHellosArePaddedOnlyAsOftenAsNeeded(t *testing.T) {
	for name, c := range map[string]struct {
		isDirect, isOverdue bool
		want                int
	}{"idle": {true, false, 6}, "overdue": {true, true, 60}, "down, or on a detour": {false, false, 600}} {
		check, began, got := packetCheck{isOverdue: c.isOverdue}, time.Now(), 0
		for since := time.Duration(0); since < time.Minute; since += helloEvery {
			if check.takePadding(began.Add(since), c.isDirect) {
				got++
			}
		}
		if got != c.want {
			t.Errorf("%s: %d hellos of a minute are padded, want %d", name, got, c.want)
		}
	}
}

func TestOnlyALongSeriesOfKnocksProvesALoss(t *testing.T) {
	for name, c := range map[string]struct {
		every time.Duration
		want  int
	}{
		"steady":                    {knockEvery, 1},
		"all at once after a pause": {time.Millisecond, 0},
		"one after each partition":  {2 * knocksExpire, 0},
	} {
		check, now, got := packetCheck{}, time.Now(), 0
		for range 3 * provingKnocks {
			now = now.Add(c.every)
			if check.knock(now) {
				got++
			}
		}
		if got != c.want {
			t.Errorf("%s: the knocks prove a loss %d times, want %d", name, got, c.want)
		}
	}
}

// lossWarnings is a log writer that keeps the warnings about large packets.
type lossWarnings struct {
	mu   sync.Mutex
	text strings.Builder
}

func (w *lossWarnings) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if bytes.Contains(line, []byte("loses large packets")) {
		w.text.Write(line)
	}
	return len(line), nil
}

func (w *lossWarnings) await(t *testing.T, end string) {
	t.Helper()
	wait.For(t, "a warning that ends with "+end, func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		return strings.Contains(w.text.String(), end+"\n")
	})
}

// narrow makes the way from one broker to another lose large packets.
func (w wires) narrow(from, to string) {
	w[[2]string{from, to}].Set(proxy.Narrow, proxy.Passes)
	w[[2]string{to, from}].Set(proxy.Passes, proxy.Narrow)
}

func TestAPeerIsDownWhileLargePacketsAreLost(t *testing.T) {
	t.Parallel()
	var warnings lossWarnings
	c := newCluster(t, 2, func(config *Config) {
		defaultSilence(config)
		config.Logger = slog.New(slog.NewTextHandler(&warnings, nil)).With("at", config.Name)
	})
	w := c.wire()
	c.startAll()
	b1, b2 := c.live["b1"], c.live["b2"]
	w.narrow("b1", "b2")
	b1.sendAll(t, Gateway, []string{"b2"}, make([]byte, 4000))
	warnings.await(t, "at=b2 from=b1 to=b2")
	warnings.await(t, "at=b1 from=b1 to=b2")
	// The stalled routes have been closed and made again by now.
	if !b1.b.Heard("b2").IsZero() || !b2.b.Heard("b1").IsZero() {
		t.Error("one broker counts the other as up, want both down")
	}
	w.between("b1", "b2", proxy.Passes)
	c.awaitMesh()
	b1.deliver(t, make([]byte, 5000), b2)
}

func TestADetourCarriesTheLargePacketsThatARouteLoses(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, func(config *Config) { config.Detours = func() bool { return true } })
	w := c.wire()
	c.startAll()
	b1, b2 := c.live["b1"], c.live["b2"]
	w.narrow("b1", "b2")
	b1.awaitDetour(t, "b2") // The route is idle.
	b2.awaitDetour(t, "b1")
	b1.deliver(t, make([]byte, 100<<10), b2)
	w.between("b1", "b2", proxy.Passes)
	b1.awaitDirect(t, "b2")
	b2.awaitDirect(t, "b1")
}
