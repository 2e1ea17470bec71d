package transport

import (
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
)

const (
	// maxEnding is the number of ending connections from which a new one waits for an end.
	maxEnding = 512
	// churnPatience bounds that wait, because an end may need a majority, or the end of an alarm.
	churnPatience = 10 * time.Millisecond
	// acceptsPerTurn is how many sockets a listener accepts before it waits behind the connections that need a CPU.
	// A broker that is short of CPU time would otherwise accept thousands before it notices that their clients have left.
	acceptsPerTurn = 16
)

// churn keeps clients from coming faster than the broker can end their earlier connections. Those count towards
// no limit, but hold memory. It is safe for concurrent use.
type churn struct {
	ending atomic.Int64
	ended  chan struct{}
}

// admit precedes a new connection.
func (c *churn) admit() {
	if c.ending.Load() < maxEnding {
		return
	}
	select {
	case <-c.ended:
	case <-time.After(churnPatience):
	}
}

// remove follows the end of a connection, which is nil if its handshake has failed.
func (c *churn) remove(ended *messaging.Connection) {
	if ended == nil {
		return
	}
	ended.CountEndIn(nil)
	select {
	case c.ended <- struct{}{}:
	default:
	}
}
