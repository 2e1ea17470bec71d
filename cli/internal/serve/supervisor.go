package serve

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
)

// supervisor reports the broker's state to systemd, or to any service manager that speaks systemd's
// protocol. It sends to NOTIFY_SOCKET, and does nothing if that variable is unset.
//
// systemd's watchdog starts with the first call of supervisor.ready. From then until the broker
// stops, the supervisor must feed the watchdog, even while the broker waits for other brokers. The
// supervisor's methods must not be called concurrently.
type supervisor struct {
	logger *slog.Logger
	asked  atomic.Pointer[supervised] // the broker that supervisor.follow polls
	end    func()                     // stops supervisor.follow and waits for it; nil until supervisor.follow has started
}

// supervised is the part of a broker that the supervisor uses.
type supervised interface {
	Condition() string
	CheckProgress(context.Context) error
}

// newcomer stands in for a broker while it restarts as a new member of its cluster.
type newcomer struct{}

func (newcomer) Condition() string {
	return "clients have to wait: the broker starts again as a new member of the cluster"
}
func (newcomer) CheckProgress(context.Context) error { return nil }

// statusStarting stands until the broker is ready, or has to wait for others.
const statusStarting = "STATUS=starting: the broker reads its log, and catches up with its cluster"

func (s *supervisor) tell(state string) {
	if _, err := daemon.SdNotify(false, state); err != nil {
		s.logger.Warn("cannot send the broker's status to the supervisor", "err", err)
	}
}

// ready notifies the service manager that the broker has started. It is also called while the broker
// still waits for other brokers. Without that early call, a script that starts the brokers one at a
// time would hang at the first broker. The first call starts periodic status reports, which continue
// until ctx ends or the broker stops.
func (s *supervisor) ready(ctx context.Context, b supervised) {
	s.watched(b)
	s.tell(daemon.SdNotifyReady + "\nSTATUS=" + b.Condition())
	if s.end != nil || os.Getenv("NOTIFY_SOCKET") == "" {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	var following sync.WaitGroup
	following.Go(func() { s.follow(ctx) })
	s.end = func() {
		cancel()
		following.Wait()
	}
}

// watched makes b the subject of the periodic status reports.
func (s *supervisor) watched(b supervised) { s.asked.Store(&b) }

// reloading announces a reload. Call s.ready when the reload is done.
func (s *supervisor) reloading() {
	s.tell(daemon.SdNotifyReloading + "\n" + daemon.SdNotifyMonotonicUsec() + "STATUS=reloading the configuration")
}

// stopping announces that the broker is stopping. It extends the service manager's timeout, so
// that the broker has the given time to stop.
func (s *supervisor) stopping(patience time.Duration) {
	s.release()
	s.tell(fmt.Sprintf("%s\nSTATUS=stopping\nEXTEND_TIMEOUT_USEC=%d", daemon.SdNotifyStopping, (patience + 5*time.Second).Microseconds()))
}

// release stops the periodic status reports.
func (s *supervisor) release() {
	if s.end != nil {
		s.end()
	}
}

// follow reports the broker's status until ctx ends, and feeds the watchdog while the broker makes
// progress. It checks four times per watchdog period, so a brief stall does not kill the broker.
func (s *supervisor) follow(ctx context.Context) {
	interval, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		s.logger.Warn("the broker can't read the watchdog settings, and will not feed the watchdog", "err", err)
	}
	watched := interval > 0
	interval /= 4
	if !watched {
		interval = 10 * time.Second
	}
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		b := *s.asked.Load()
		state := "STATUS=" + b.Condition()
		if watched {
			checking, cancel := context.WithTimeout(ctx, interval)
			err := b.CheckProgress(checking)
			cancel()
			switch {
			case ctx.Err() != nil:
				return
			case err != nil:
				s.logger.Error("the broker makes no progress; the watchdog will end it", "err", err)
				state = "STATUS=no progress: " + err.Error()
			default:
				state += "\n" + daemon.SdNotifyWatchdog
			}
		}
		s.tell(state)
	}
}
