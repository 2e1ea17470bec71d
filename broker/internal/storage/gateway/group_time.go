package gateway

import (
	"context"
	"math"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
)

// Time returns the time on the group's clock.
func (r Requests) Time(ctx context.Context) (time.Time, error) {
	m, err := r.leader.callAndWait(ctx, groupmsg.AskTime{})
	return time.Unix(0, m.Time().UnixNano), err
}

// Requests.Ahead reads two clocks up to maxReadings times. It stops at the first reading that took at most
// goodReading.
const maxReadings, goodReading = 3, 10 * time.Millisecond

// Ahead returns how many milliseconds the group's clock is ahead of another clock, which the callback reads. Each
// group has a clock of its own, so the caller adds the result to a message's due time when it brings the message to
// this group.
//
// The group's clock is read second, so the result is never too small, and no message becomes due early. The result
// may be too large by the time that the reading took, for example during an election. So a slow reading is repeated.
func (r Requests) Ahead(ctx context.Context, otherClock func(context.Context) (time.Time, error)) (milliseconds int64, err error) {
	milliseconds = math.MaxInt64
	for range maxReadings {
		began := time.Now()
		otherTime, err := otherClock(ctx)
		if err != nil {
			return 0, err
		}
		groupTime, err := r.Time(ctx)
		if err != nil {
			return 0, err
		}
		// Milliseconds truncates, so add 1 to keep the result from being too small.
		milliseconds = min(milliseconds, groupTime.Sub(otherTime).Milliseconds()+1)
		if time.Since(began) <= goodReading {
			break
		}
	}
	return milliseconds, nil
}
