package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/leaders"
	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// mismatchDelay is how long a misconfigured broker waits before it stops, so that the other brokers
// can learn the reason.
const mismatchDelay = time.Second

// Compatibility owns the checks that another broker's release and flags fit this broker's.
type Compatibility struct {
	base.Runtime
	layout    *placement.Layout
	peers     *peers.Table
	elections *leaders.Elections
	broker    interface {
		FormatLevel() uint64
		Fail(error)
	}

	mu struct {
		sync.Mutex
		// mismatches holds the brokers for which a different release, --copies or --groups was already logged.
		mismatches map[string]bool
	}
}

// checkLayout compares this broker's numbers of replicas and groups with another broker's. Brokers that disagree on
// the number of replicas compute different raft ids and can't exchange raft messages. In that case this broker
// stops with an error, unless it gets the topology's member list within mismatchDelay.
func (k *Compatibility) checkLayout(name string, replicas, groups int) {
	own := k.layout
	if replicas == 0 { // The other broker's message has no numbers.
		return
	}
	if replicas == own.Replicas() && groups == own.Groups() {
		return
	}
	if own.Members().Version > 0 { // The topology has a member list, which decides both numbers.
		return
	}
	err := fmt.Errorf("broker %s has %d replicas of each queue in %d groups, but this broker has %d replicas in %d groups: give all brokers the same --copies and --groups",
		name, replicas, groups, own.Replicas(), own.Groups())
	if !k.firstMismatch(name) {
		return
	}
	isFatal := replicas != own.Replicas() // The number of groups is no part of the raft ids.
	k.Spawn(func() {
		// An operator may have changed the numbers since the founding, while this broker has only now started. That
		// is no error: this broker gets the member list, with the new numbers, during the delay.
		if base.Sleep(k.Context, mismatchDelay) != nil || own.Members().Version > 0 {
			return
		}
		k.Logger.Error("another broker has different numbers of replicas or groups", "err", err)
		if isFatal {
			k.broker.Fail(err)
		}
	})
}

// releases names the first release that read each format level.
var releases = [topology.LowestLevel + 1]string{"0.1.0", "0.2.0", "0.3.0-dev", "0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0"}

// checkRelease detects another broker whose release is too old: it can't read topology.LowestLevel, the lowest
// format level that this release works with. While the cluster is below that level, this broker stops with an
// error, so that the operator sees the problem at the first upgraded broker. Once the cluster has reached the
// level, the old broker is shut out anyway, and this broker only logs the error.
func (k *Compatibility) checkRelease(name string, level uint64) {
	if level >= topology.LowestLevel || !k.firstMismatch(name) {
		return
	}
	if k.broker.FormatLevel() >= topology.LowestLevel {
		k.Logger.Error("another broker runs an incompatible release: start it with this one", "broker", name, "release", releases[level])
		return
	}
	k.broker.Fail(fmt.Errorf("broker %s runs release %s, which can't work in one cluster with this release: "+
		"upgrade all brokers to each release up to %s first, or stop all and start them with this release",
		name, releases[level], releases[topology.LowestLevel]))
}

// firstMismatch records that a peer's release or flags differ from this broker's. It returns true
// only for the first call since the peer connected.
func (k *Compatibility) firstMismatch(name string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	reported := k.mu.mismatches[name]
	base.Put(&k.mu.mismatches, name, true)
	return !reported
}

// forget is called when a broker goes down. It may come back with another release or other flags.
func (k *Compatibility) forget(name string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.mu.mismatches, name)
}

// AwaitReleases waits until the cluster may raise its format level to topology.LowestLevel. That level would
// shut out a broker with an older release, so there are two steps:
//
//  1. All brokers get peers.StartTimeout to announce their releases. If one is too old, checkRelease stops this
//     broker.
//  2. After that time, it is enough that a majority is reachable, and that each reachable broker reads the
//     level.
//
// It returns the brokers that have not announced a release that reads the level.
func (k *Compatibility) AwaitReleases(ctx context.Context) (absent []string, err error) {
	brief, cancel := context.WithTimeout(ctx, peers.StartTimeout)
	defer cancel()
	_ = base.Await(brief, k.peers.NextChange, func() bool { return len(k.peers.BelowLowestLevel()) == 0 })
	_ = base.Await(ctx, k.peers.NextChange, func() bool {
		absent = k.peers.BelowLowestLevel()
		return !slices.ContainsFunc(absent, k.peers.Trusted) && !k.elections.LacksMajority(entry.Topology)
	})
	return absent, context.Cause(ctx)
}
