package cluster

import (
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
)

// mismatchDelay delays the stop of a misconfigured broker, so that the others learn the reason.
const mismatchDelay = time.Second

// checkLayout compares this broker's numbers of copies and groups with another broker's. Brokers
// that disagree on copies compute different raft ids and can't exchange raft messages. In that case
// this broker stops with an error, unless it already serves clients.
func (c *Cluster) checkLayout(name string, copies, groups int) {
	own := c.Layout
	if copies == 0 || copies == own.Copies() && groups == own.Groups() || own.Members().Version > 0 {
		return // From format level 1 on (Version > 0), the topology decides both numbers.
	}
	err := fmt.Errorf("broker %s has %d copies of each queue in %d groups, this one %d in %d: give all brokers the same --copies and --groups",
		name, copies, groups, own.Copies(), own.Groups())
	c.mu.Lock()
	reported := c.mu.mismatches[name]
	c.mu.mismatches[name] = true
	c.mu.Unlock()
	if reported {
		return
	}
	c.Logger.Error("brokers differ", "err", err)
	if copies != own.Copies() && !c.Broker.Ready() {
		c.Spawn(func() {
			_ = base.Sleep(c.Context, mismatchDelay)
			c.Broker.Fail(err)
		})
	}
}
