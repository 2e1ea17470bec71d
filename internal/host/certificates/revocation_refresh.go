package certificates

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"
)

// The broker downloads its lists again by the clock, not when a client connects. A refresh that a handshake
// started would come too late for that handshake: after a quiet night, it would admit a revoked client.

const (
	downloadEvery = time.Minute
	// maxRefreshes bounds the downloads that one call of refresh starts.
	maxRefreshes = 16
)

// refresh starts the downloads that are due, as goroutines of the group. They end when ctx ends.
func (r *revocations) refresh(ctx context.Context, group *sync.WaitGroup) {
	r.mu.Lock()
	locations := maps.Clone(r.mu.locations)
	r.mu.Unlock()
	started := 0
	for url, l := range locations {
		issuer := l.issuer.Load()
		if issuer == nil || started == maxRefreshes || !l.lockIfDue() {
			continue
		}
		started++
		group.Go(func() {
			defer l.loading.Unlock()
			if !r.load(ctx, l, url, issuer) && !l.hasUnexpiredList() {
				l.issuer.Store(nil) // The authority may be retired. A handshake that needs the URL takes it up again.
			}
		})
	}
}

// lockIfDue takes l.loading if it is time for a refresh, and no download is under way.
func (l *location) lockIfDue() bool {
	if !l.loading.TryLock() {
		return false
	}
	if time.Now().Before(l.loading.refresh) {
		l.loading.Unlock()
		return false
	}
	return true
}

func (l *location) hasUnexpiredList() bool {
	return slices.ContainsFunc(l.current(), func(list *revocationList) bool { return !list.isExpired(time.Now()) })
}
