// Package backlogs chooses the subscribers that a broker disconnects when its memory runs short.
//
// The messages of a clean MQTT session, and those in the temporary queues of STOMP and AMQP 1.0, wait in the memory of
// the subscriber's broker. They are that subscriber's backlog. A backlog has no limit of its own, so a subscriber keeps
// a burst of any size that fits. But it must not raise the memory alarm, which would block the publishers of all
// others. So shortly before the alarm, the subscribers that are furthest behind are disconnected. Dropping only some of
// their messages would be gentler, but a subscriber could not notice that.
//
// Nothing is counted for each message. The backlogs are surveyed only while the memory is short.
package backlogs

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"
)

const (
	// Memory is short once less than the watermark divided by reserveShare is left.
	reserveShare = 8
	// All backlogs together may keep the watermark divided by allowanceShare, and at least leastAllowance bytes. If
	// they take less, something else has filled the memory, and dropping them would not prevent the alarm.
	allowanceShare, leastAllowance = 16, 8 << 20
	// surveyTimeout bounds the wait for the sources, which delays the alarm.
	surveyTimeout = time.Second
)

// Backlog describes the messages that wait for one subscriber.
type Backlog struct {
	// Bytes says how far the subscriber is behind.
	Bytes int64
	// Frees is the memory that the subscriber's end frees, once all that are further behind have ended. So a body that
	// several subscribers share counts only for the one that is least behind.
	Frees int64
	// End disconnects the subscriber, and counts its messages as dropped. It must not block. It reports whether their
	// memory is garbage already. If not, the source reports it in Survey.Leaving until it is.
	End func() (isFreed bool)
}

// Survey is the answer of one source.
type Survey struct {
	Backlogs []Backlog // sorted by Bytes, in the order that Frees assumes
	Leaving  int64     // the memory that ended subscribers will free soon
}

// Source surveys the subscribers of one kind. It returns nothing if the context ends first.
type Source func(context.Context) Survey

// Guard keeps the backlogs of a broker from raising its memory alarm. The zero value has no sources.
type Guard struct {
	mu struct {
		sync.Mutex
		sources []Source
	}
}

// Add adds a source. Safe from any goroutine.
func (g *Guard) Add(s Source) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mu.sources = append(g.mu.sources, s)
}

// Relieve ends subscribers if the memory is short. It returns the bytes that are in use but will be freed soon, and so
// must raise no alarm. The function measure returns the memory in use, and collect does so after a garbage collection.
func (g *Guard) Relieve(watermark int64, measure, collect func() int64) (leaving int64) {
	mark := watermark - watermark/reserveShare
	if watermark <= 0 || measure() <= mark {
		return 0
	}
	all := g.survey()
	spare := -max(watermark/allowanceShare, leastAllowance) // the memory of the backlogs beyond their allowance
	for _, b := range all.Backlogs {
		spare += b.Frees
	}
	if spare > 0 {
		excess := collect() - all.Leaving - mark
		all.Leaving += endFurthest(all.Backlogs, min(excess, spare))
	}
	// An end can stall, for example without a majority. The alarm must still come before the memory is used up.
	return min(all.Leaving, watermark/2)
}

func (g *Guard) survey() (all Survey) {
	g.mu.Lock()
	sources := g.mu.sources
	g.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), surveyTimeout)
	defer cancel()
	for _, source := range sources {
		one := source(ctx)
		all.Backlogs = append(all.Backlogs, one.Backlogs...)
		all.Leaving += one.Leaving
	}
	slices.SortStableFunc(all.Backlogs, func(a, b Backlog) int { return cmp.Compare(a.Bytes, b.Bytes) })
	return all
}

// endFurthest ends the last subscribers of a sorted list, until that frees the wanted bytes. It returns the part of the
// memory that is not garbage yet.
func endFurthest(sorted []Backlog, wanted int64) (leaving int64) {
	for _, b := range slices.Backward(sorted) {
		if wanted <= 0 {
			break
		}
		wanted -= b.Frees
		if isFreed := b.End(); !isFreed {
			leaving += b.Frees
		}
	}
	return leaving
}
