package migration

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/migrationstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// countsPrefix begins the name of each parameter that holds the counts of a queue.
const countsPrefix = "queue/"

// queueKey names a bridged queue.
type queueKey struct{ vhost, name string }

// parameter returns the name of the queue's parameter. It is a hash, because a vhost's name and a
// queue's name together may be too long.
func (k queueKey) parameter() string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%d %s%s", len(k.vhost), k.vhost, k.name))
	return fmt.Sprintf("%s%x", countsPrefix, sum[:12])
}

// storedCounts is the value of a queue's parameter. Its fields must keep their JSON names.
type storedCounts struct {
	Vhost []byte `json:"vhost"` // Bytes, because JSON would change a name that is not UTF-8.
	Name  []byte `json:"name"`
	apitypes.MigrationCounts
}

// counts holds the counts of all bridged queues. It starts from the stored ones. Its methods are safe
// from any goroutine.
type counts struct {
	metadata link.Metadata
	fence    migrationstate.Fence
	storing  chan struct{} // holds a token while a write runs, so that an old count never overtakes a new one
	mu       struct {
		sync.Mutex
		all     map[queueKey]apitypes.MigrationCounts
		changed map[queueKey]bool
	}
}

func loadCounts(metadata link.Metadata, fence migrationstate.Fence) *counts {
	c := &counts{metadata: metadata, fence: fence, storing: make(chan struct{}, 1)}
	c.mu.all, c.mu.changed = readCounts(metadata), make(map[queueKey]bool)
	return c
}

// readCounts returns the stored counts. O(bridged queues).
func readCounts(metadata link.Metadata) map[queueKey]apitypes.MigrationCounts {
	var values map[string]string
	metadata.View(func(s *topology.State) { values = s.Migration().Values() })
	all := make(map[queueKey]apitypes.MigrationCounts)
	for name, value := range values {
		var stored storedCounts
		if strings.HasPrefix(name, countsPrefix) && json.Unmarshal([]byte(value), &stored) == nil {
			all[queueKey{string(stored.Vhost), string(stored.Name)}] = stored.MigrationCounts
		}
	}
	return all
}

// get returns the counts of a queue, with the changes that are not stored yet.
func (c *counts) get(vhost, queue string) apitypes.MigrationCounts {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.all[queueKey{vhost, queue}]
}

// update changes the counts of a queue in memory. The driver stores them within Timing.Store.
func (c *counts) update(vhost, queue string, change func(*apitypes.MigrationCounts)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := queueKey{vhost, queue}
	before, known := c.mu.all[key]
	after := before
	change(&after)
	if after != before || !known {
		c.mu.all[key], c.mu.changed[key] = after, true
	}
}

// store returns nil once all earlier updates are committed. It costs one commit, or none if nothing
// has changed.
func (c *counts) store(ctx context.Context) error {
	select {
	case c.storing <- struct{}{}:
		defer func() { <-c.storing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	taken := c.takeChanged()
	values := make(map[string]string, len(taken))
	for key, now := range taken {
		values[key.parameter()] = encode(storedCounts{[]byte(key.vhost), []byte(key.name), now})
	}
	err := putValues(ctx, c.metadata, c.fence, values)
	if err != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		for key := range taken {
			c.mu.changed[key] = true
		}
	}
	return err
}

func (c *counts) takeChanged() map[queueKey]apitypes.MigrationCounts {
	c.mu.Lock()
	defer c.mu.Unlock()
	taken := make(map[queueKey]apitypes.MigrationCounts, len(c.mu.changed))
	for key := range c.mu.changed {
		taken[key] = c.mu.all[key]
	}
	clear(c.mu.changed)
	return taken
}
