package raftgroup

import (
	"time"

	"github.com/mirrormq/mirrormq/replicate"
)

const (
	// recentBytes limits a group's cache of recent entries. The cache is large enough that the
	// broker never reads the disk for consumers that keep up. If the memory limit / recentShare is
	// smaller, the cache has that limit instead. The caches of all groups together use at most the
	// size of one cache multiplied by recentGroups.
	recentBytes  = 20 << 20
	recentShare  = 16
	recentGroups = 3
	// recentTime is the minimum age at which cached entries expire. An idle group's cache is empty
	// after twice that time.
	recentTime = 2 * time.Second
)

// RecentBudget returns the cache budget of a broker with the given memory limit.
func RecentBudget(memoryLimit int64) *replicate.Budget {
	each := min(recentBytes, memoryLimit/recentShare)
	return replicate.NewBudget(recentGroups*each, each)
}

// ExpireRecent expires a node's cached entries every recentTime, until the cache is empty.
func ExpireRecent(l *Loop, node *replicate.Node) {
	l.CallLater(recentTime, func() {
		if node.ForgetRecent() {
			ExpireRecent(l, node)
		}
	})
}
