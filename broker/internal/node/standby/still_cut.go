package standby

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// This file makes the cuts below topology.MovingCutLevel. A standby of release 0.6.0 drops all entries after its cut,
// so its cut must need none of them. That takes three readings:
//
//  1. A trial reading shows that all leaders answer, and how long that takes. It suspends nothing.
//  2. The first real reading makes each leader suspend its proposals, so that its log stops growing.
//  3. The second real reading lets the leaders resume. Each answers once its log's end is committed.
//
// If both real readings return the same positions, all logs had those ends at one instant.

const (
	// After a slow cut the pause is longer, up to maxCutInterval, so that proposals are suspended for only
	// 1/suspendedShare of the time.
	maxCutInterval = 5 * time.Second
	suspendedShare = 25
	// A leader that gets no second reading resumes by itself, for example if a broker is lost in the middle of a cut.
	// It waits three times as long as the trial reading has taken, plus leastSuspension, and at most maxSuspension.
	// Normally the second reading comes sooner.
	leastSuspension = 50 * time.Millisecond
	maxSuspension   = 500 * time.Millisecond
)

// readStillLogs takes the three readings. It also returns how long the next attempt must wait.
func (s *Site) readStillLogs(ctx context.Context, leaders []string) (cut *entry.Cut, pause time.Duration, err error) {
	// The trial reading finds a silent leader before the other leaders are suspended for it.
	began := time.Now()
	if _, err := s.readAll(ctx, leaders, reading{}); err != nil {
		return nil, 0, err
	}
	limit := min(leastSuspension+3*time.Since(began), maxSuspension)

	at, began := s.Clock(), time.Now()
	first, firstError := s.readAll(ctx, leaders, reading{Suspend: limit})
	pause = min(suspendedShare*min(time.Since(began), limit), maxCutInterval)
	// Send the second reading even if the first has failed, because it lets the suspended leaders resume.
	second, secondError := s.readAll(ctx, leaders, reading{Proves: true})
	if err := cmp.Or(firstError, secondError); err != nil {
		return nil, pause, err
	}
	if !slices.Equal(first, second) {
		return nil, pause, errors.New("a log has grown during the cut")
	}
	return &entry.Cut{At: at.UTC(), Positions: second}, pause, nil
}
