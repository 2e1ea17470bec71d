package broker

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/replicate"
)

const (
	// recentBytes is the size of a group's cache of recent entries. It is large enough that consumers
	// that keep up never read the disk. With little memory the size is 1/recentShare of
	// Config.MemoryLimit. All groups together cache at most recentGroups times that size.
	recentBytes  = 20 << 20
	recentShare  = 16
	recentGroups = 3
	// recentTime is the minimum age at which cached entries expire. An idle group's cache is empty
	// after twice that time.
	recentTime = 2 * time.Second
)

// recentBudget returns the cache budget of a broker with the given memory limit.
func recentBudget(memoryLimit int64) *replicate.Budget {
	each := min(recentBytes, memoryLimit/recentShare)
	return replicate.NewBudget(recentGroups*each, each)
}

// keepRecent configures a group's node to cache its recent entries for a while, within the broker's
// budget.
func (b *Broker) keepRecent(l *raftgroup.Loop, c *replicate.Config, node func() *replicate.Node) {
	var forget func()
	later := func() { l.CallLater(recentTime, forget) }
	forget = func() {
		if node().ForgetRecent() {
			later()
		}
	}
	c.Recent, c.OnRecent = b.recent, later
}
