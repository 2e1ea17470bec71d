package memory

import (
	"log/slog"
	"math"
	"os"
	"runtime/debug"
	"time"

	"github.com/mirrormq/mirrormq/internal/machine"
)

// leastRoom is the minimum part of the control group's limit that is reserved for memory outside
// Go's control, such as socket buffers and the executable.
const leastRoom = 16 << 20

// limitWithin returns Go's memory limit for a control group's limit; a group of 0 means no limit.
// Go collects more often near its own limit, so the program stays below the group's, where the
// kernel would kill it.
func limitWithin(group int64) int64 {
	if group <= 0 {
		return math.MaxInt64
	}
	return max(group-max(group/10, leastRoom), group/2)
}

// limitPeriod is the minimum interval between reads of the control group's limit.
const limitPeriod = 10 * time.Second

// limiter keeps Go's memory limit in line with the control group's, unless GOMEMLIMIT is set.
type limiter struct {
	logger *slog.Logger
	group  int64 // the control group's last known limit
	seen   time.Time
}

func (l *limiter) follow(now time.Time) {
	if os.Getenv("GOMEMLIMIT") != "" || now.Sub(l.seen) < limitPeriod {
		return
	}
	l.seen = now
	group, known := machine.GroupMemory()
	if !known || group == l.group {
		return
	}
	l.group = group
	limit := limitWithin(group)
	debug.SetMemoryLimit(limit)
	l.logger.Info("Go's memory limit follows the control group's", "limit", limit, "group", group)
}
