package memory

import (
	"context"
	"log/slog"
	"math"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// minHeadroom is the minimum part of the control group's limit that is reserved for memory outside
// Go's control, such as socket buffers and the executable.
const minHeadroom = 16 << 20

// limitPeriod is the interval between reads of the control group's limit.
const limitPeriod = 10 * time.Second

// followLimit keeps Go's memory limit below the limit of the control group until ctx ends, unless
// GOMEMLIMIT is set. Go collects garbage more often as it nears its own limit. The program therefore
// stays below the control group's limit. At that limit, the kernel would throttle or kill the program.
func followLimit(ctx context.Context, logger *slog.Logger, groupLimit memlimit.Provider) {
	goLimit := func() (uint64, error) {
		group, err := groupLimit()
		return group - min(max(group/10, minHeadroom), group/2), err
	}
	// The memlimit library gets no logger, because on a system without control groups it would log an
	// error in every period.
	limit, err := memlimit.Set(memlimit.WithProvider(goLimit), memlimit.WithRatio(1), memlimit.WithRefreshInterval(ctx, limitPeriod))
	if err == nil && limit < math.MaxInt64 {
		logger.Info("Go's memory limit is set", "limit", limit)
	}
}
