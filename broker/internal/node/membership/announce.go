package membership

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// The brokers of a new cluster start together, and each writes its address and zone into the member list. Only one
// of several simultaneous changes succeeds. If all other brokers retried at once, the number of attempts would grow
// with the square of the cluster's size. So after a few attempts, each broker waits for a time slot of its own.
const (
	// eagerAttempts is how often a broker tries before it waits for its time slot.
	eagerAttempts = 3
	// A time slot lasts slotPerBroker for each broker of the cluster (50 ms with five brokers), because a change
	// takes longer in a larger cluster.
	slotPerBroker = 10 * time.Millisecond
)

var errContended = errors.New("other brokers keep changing the member list")

type membersChange = func(*memberlist.Members) (*memberlist.Members, error)

// announce changes this broker's own entry in the member list. If that fails, it retries in the background.
func (m *Member) announce(ctx context.Context, change membersChange) {
	try := func(ctx context.Context) bool {
		return m.change(ctx, withFewAttempts(change)) == nil
	}
	if try(ctx) {
		return
	}
	pause := time.Second + staggerOf(m.name, m.Layout.Names())
	m.Life.Run(func(ctx context.Context) {
		for base.Sleep(ctx, pause) == nil {
			if try(ctx) {
				return
			}
		}
	})
}

// withFewAttempts makes a change fail after eagerAttempts calls. Without that limit, Member.change would call the
// change again after each conflict with another broker.
func withFewAttempts(change membersChange) membersChange {
	attempts := 0
	return func(known *memberlist.Members) (*memberlist.Members, error) {
		attempts++
		if attempts > eagerAttempts {
			return nil, errContended
		}
		return change(known)
	}
}

// staggerOf returns how long a broker waits for its time slot: one slot for each broker that precedes it in the
// list.
func staggerOf(name string, names []string) time.Duration {
	before := max(slices.Index(names, name), 0)
	return time.Duration(before*len(names)) * slotPerBroker
}
