package gateway

import (
	"context"
	"errors"
	"math"
	"time"
)

// errOldMove refuses the requests with which release 0.7.0 reads a queue's former group, to finish a move that 0.6.0
// began. That broker then leaves the move to the group's leader: see package upgrade.
var errOldMove = errors.New("the group's leader finishes this move itself")

// NewTime asks for the time on the group's clock.
func NewTime() *Message { return &Message{Kind: MsgTime} }

// NewTimeReply answers a MsgTime with the group's time in Unix nanoseconds. It refuses a request that names a queue.
func NewTimeReply(request *Message, now int64) *Message {
	if request.Queue != 0 {
		return NewReply(errOldMove)
	}
	return &Message{Kind: MsgReply, n: uint64(now)}
}

// Time returns the time on the group's clock.
func (r Requests) Time(ctx context.Context) (time.Time, error) {
	m, err := r.leader.callAndWait(ctx, NewTime())
	return time.Unix(0, int64(m.n)), err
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
