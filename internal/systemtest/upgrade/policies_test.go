package upgrade

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// Release 0.3.0 (commit 1c9a803e) wrote the archive, as a standalone broker. It has the policies
// below, and "tight" for ^memory with the priority 0 and max-length 1. Each policy's queue has the same
// name and three messages. The queue "overflow" is a quorum queue with x-overflow reject-publish.
func TestAnUpgradeDropsNoMessageUnderAStoredPolicy(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	must(t, unpack("testdata/policies.tar.gz", dir))
	m := &manifest{Brokers: []string{"b1"}}
	c, stop := serve(t, dir, m, time.Now())
	wait.For(t, "the format level to rise", func() bool {
		var status apitypes.Cluster
		call(t, "GET", c.http[0], "/api/cluster", nil, &status)
		return status.FormatLevel == topology.FormatLevel
	})
	put := func(name string, priority int, definition map[string]any) {
		policy := apitypes.Policy{Pattern: "^" + name, ApplyTo: "queues", Priority: int64(priority), Definition: definition}
		call(t, "PUT", c.http[0], "/api/policies/%2f/"+name, policy, nil)
	}
	ready := func(name string) uint64 {
		var q apitypes.Queue
		call(t, "GET", c.http[0], "/api/queues/%2f/"+name, nil, &q)
		return q.Ready
	}
	policies := map[string]map[string]any{
		"locator":  {"queue-leader-locator": "balanced", "max-length": 1},
		"memory":   {"max-in-memory-length": 9},
		"overflow": {"overflow": "drop-head", "max-length": 1},
	}
	for name, definition := range policies {
		put(name, 1, definition) // A start script repeats its policies.
	}
	stop()
	c, _ = serve(t, dir, m, time.Now())
	for name, definition := range policies {
		if n := ready(name); n != 3 {
			t.Errorf("BROKEN PROMISE: the queue %s has %d messages after the upgrade, want 3", name, n)
		}
		put(name, 2, definition)
		wait.For(t, "the changed policy to shorten the queue "+name, func() bool { return ready(name) == 1 })
	}
}
