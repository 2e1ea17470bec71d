package ledger

import (
	"math"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport/losses"
)

const (
	// positionTime is how long a link may take to store that it has passed a message.
	positionTime = 2 * time.Second
	// steadyTime is how long a link must run without trouble to count as recovered.
	steadyTime = 2 * time.Second
	// forever is the end of a period that still lasts.
	forever = time.Duration(math.MaxInt64)
)

// Link is the shovel, federation link or move through which a queue gets its messages. A message that was on
// its way while the link had trouble may be overtaken.
type Link struct {
	// Repeats, unless it is nil, also lets the link pass such a message again.
	Repeats *losses.Excuse

	l        *Ledger
	troubles []period
	rewinds  []time.Duration
}

// Link adds a link to a queue, before the queue's first use.
func (l *Ledger) Link(q *Queue, repeats *losses.Excuse) {
	defer l.lock()()
	q.Link = &Link{Repeats: repeats, l: l}
	l.links = append(l.links, q.Link)
}

// Fault records a fault of the cluster that lasts at least until the given time. It troubles every link, until
// that link has recovered.
func (l *Ledger) Fault(until time.Duration) {
	defer l.lock()()
	l.faults = append(l.faults, period{l.config.Now(), until + resumeTime})
	l.faultsEnd = max(l.faultsEnd, until)
	for _, k := range l.links {
		k.trouble(l.config.Now())
	}
}

// Troubled records that the link may have failed, or have met a refusal, at some time since the given one.
func (k *Link) Troubled(since time.Duration) {
	defer k.l.lock()()
	k.trouble(since)
}

// Rewinds records a request that makes the link read its stream from the first message again. The request
// takes effect before the link has recovered from this trouble.
func (k *Link) Rewinds() {
	defer k.l.lock()()
	now := k.l.config.Now()
	k.trouble(now)
	k.rewinds = append(k.rewinds, now)
}

// mayReplay reports whether a rewind can have passed the message again by the given time.
func (k *Link) mayReplay(m *Message, again time.Duration) bool {
	return k != nil && slices.ContainsFunc(k.rewinds, func(asked time.Duration) bool {
		covers := func(trouble period) bool { return trouble.from <= asked && max(asked, m.sent) <= trouble.until }
		return asked <= again && slices.ContainsFunc(k.troubles, covers)
	})
}

func (k *Link) trouble(since time.Duration) {
	if last := k.lasting(); last != nil {
		last.from = min(last.from, since)
	} else {
		k.troubles = append(k.troubles, period{since, forever})
	}
}

func (k *Link) lasting() *period {
	if n := len(k.troubles); n > 0 && k.troubles[n-1].until == forever {
		return &k.troubles[n-1]
	}
	return nil
}

// Steady records that the link has run without trouble since the given time. That ends its trouble, if it has
// done so for steadyTime after the last fault.
func (k *Link) Steady(since time.Duration) {
	defer k.l.lock()()
	now := k.l.config.Now()
	if last := k.lasting(); last != nil && now-max(since, last.from, k.l.faultsEnd) >= steadyTime {
		last.until = now
	}
}

// wasTroubled is false for a queue without a link.
func (k *Link) wasTroubled(during period) bool {
	return k != nil && slices.ContainsFunc(k.troubles, during.overlaps)
}

// mayRepeat reports whether the link had trouble before it had stored that it passed a message. The message
// first reached a consumer, and then came again, at the given times.
func (k *Link) mayRepeat(m *Message, first, again time.Duration) bool {
	return k != nil && k.Repeats != nil && k.wasTroubled(period{m.sent, min(first+positionTime, again)})
}
