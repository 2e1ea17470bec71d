package membership

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// Founders start together, and each writes its own facts into the member list. Only one of several simultaneous
// changes succeeds. If all others retried at once, the changes would grow with the square of the cluster's size.
const (
	// eagerAttempts is how often a broker tries before it waits for its turn.
	eagerAttempts = 3
	// turnPerBroker gives the length of a turn. A change takes longer in a larger cluster.
	turnPerBroker = 10 * time.Millisecond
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

// withFewAttempts makes a change fail after eagerAttempts calls.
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

// staggerOf returns how long a broker waits for those before it.
func staggerOf(name string, names []string) time.Duration {
	before := max(slices.Index(names, name), 0)
	return time.Duration(before*len(names)) * turnPerBroker
}
