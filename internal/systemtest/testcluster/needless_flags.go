package testcluster

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// maxSuspected bounds the needless flags that a ledger keeps. It exceeds what the transfers of one test can excuse.
const maxSuspected = 100_000

// needlessFlag is a first delivery that had the redelivered flag, although all brokers were healthy.
type needlessFlag struct {
	message              message
	broker               int
	published, delivered time.Duration
}

func (f needlessFlag) String() string {
	return fmt.Sprintf("%9.3f  %v was flagged redelivered on its first delivery, at b%d, with all brokers healthy",
		f.delivered.Seconds(), f.message, f.broker+1)
}

// noteHandBacks tells the ledger of the transfers that no test has asked for: a broker that has returned gets its groups
// back after some seconds. As in any transfer, the deliveries in flight may get the flag.
func (c *Cluster) noteHandBacks(ctx context.Context) {
	for _, b := range c.Brokers {
		if !b.answers() {
			continue
		}
		seen, _ := b.Promotions(ctx) // A missing report only makes the ledger stricter.
		for _, p := range seen {
			if p.Reason == "balanced" {
				c.Ledger.handedBack(p.When)
			}
		}
	}
}

// handedBack excuses the flags of the messages that were on their way at a transfer. The reporting broker may have
// learned of that transfer up to a second after a consumer has got the message.
func (l *Ledger) handedBack(when time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	at := when.Sub(l.timeline.start)
	l.mu.suspected = slices.DeleteFunc(l.mu.suspected, func(f needlessFlag) bool {
		return f.published <= at && at <= f.delivered+time.Second
	})
}
