package sick

import (
	"cmp"
	"flag"
	"fmt"
	"os/exec"
	"runtime"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

var loops = flag.Int("loops", 4*runtime.NumCPU(), "the number of busy loops in false-alarms; 0 suits a machine that is busy anyway")

// TestMeasureFalseAlarms implements `make measure NAME=false-alarms`. Each phase has clients of its own, so the
// next one still runs after a client was sent away.
func TestMeasureFalseAlarms(t *testing.T) {
	enclose(t, func(systemtest.ControlGroup) {
		c := startOnDisks(t, mirrorMQ(t), launch.Config{})
		c.awaitBalance(t)
		endWatch, began := c.watch(t, time.Second), time.Now()
		defer func() {
			e := endWatch()
			e.print()
			if returns := e.returns(); returns > 0 {
				t.Errorf("a group went back to an earlier leader %d times, want never", returns)
			}
		}()
		printHead("phase", "from", "longest wait of a client", "nacks", "clients sent away")
		for _, phase := range []struct {
			name string
			play func(*testing.T, *cluster, *load, time.Duration) error
		}{
			{"all disks are slow", playSlowDisks},
			{"bursts of load", playBursts},
			{fmt.Sprint(*loops, " busy loops"), playBusyLoops},
		} {
			l := startLoad(t, loadConfig{urls: c.URLs(), declareAt: c.URLs()[0], rate: cmp.Or(*rate, lightRate), declarers: brokers})
			from := time.Now()
			err := cmp.Or(phase.play(t, c, l, cmp.Or(*duration, 30*time.Minute)/3), l.verify())
			sentAway := "none"
			if err != nil {
				sentAway = "see the error"
				t.Errorf("%s: all clients should stay, and get their messages: %v", phase.name, err)
			}
			printRow(phase.name, from.Sub(began).Round(time.Second).String(), l.longestWait(from).Round(time.Millisecond).String(),
				fmt.Sprint(l.nacks.Load()), sentAway)
			l.stop()
		}
	})
}

// playSlowDisks slows all disks down at the same moment, and once more at half time.
func playSlowDisks(_ *testing.T, c *cluster, l *load, length time.Duration) error {
	setFlushes := func(flush time.Duration) {
		for _, disk := range c.disks {
			disk.SetFlush(flush)
		}
	}
	defer setFlushes(healthyFlush)
	for _, flush := range []time.Duration{20 * time.Millisecond, 200 * time.Millisecond} {
		setFlushes(flush)
		if err := l.run(length / 2); err != nil {
			return err
		}
	}
	return nil
}

// playBursts adds clients without a limit on their rate, for five seconds of each minute.
func playBursts(t *testing.T, c *cluster, l *load, length time.Duration) error {
	for end := time.Now().Add(length); time.Now().Before(end); {
		next := time.Now().Add(time.Minute)
		burst := startLoad(t, loadConfig{urls: c.URLs(), declareAt: c.URLs()[0]}) // This takes the first second.
		err := cmp.Or(burst.run(min(4*time.Second, length/4)), burst.verify())
		burst.stop()
		if err != nil {
			return err
		}
		if err := l.run(min(time.Until(next), time.Until(end))); err != nil {
			return err
		}
	}
	return nil
}

func playBusyLoops(t *testing.T, _ *cluster, l *load, length time.Duration) error {
	for range *loops {
		loop := exec.Command("sh", "-c", "while :; do :; done")
		testsupport.Must(t, loop.Start())
		defer func() {
			_ = loop.Process.Kill()
			_ = loop.Wait() // It returns an error, because the process was killed.
		}()
	}
	return l.run(length)
}
