package simulation

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/log"
)

// b2 returns with an older copy of its directory, and elects a leader with b3, which was behind.
func TestABrokerSaysThatItsClusterHasLostCommittedEntries(t *testing.T) {
	recorded := recordCrash(t, true)
	for order, proof := range map[string]string{"231": "has another entry", "23++1": "the leader's checkpoint"} {
		after := *recorded
		after.disks[1] = after.older
		after.confirmed = maps.Clone(after.confirmed)
		waiting := after.confirmed["waiting"]
		after.confirmed["waiting"] = slices.Clone(waiting[:len(waiting)-lastMessages])
		losses := after.restart(t, order, "b1")
		if len(losses) != 1 || !errors.Is(losses[0], broker.ErrDiverged) || !strings.Contains(losses[0].Error(), proof) {
			t.Errorf("order %s: b1 has reported %v, want that it has entries which its cluster has lost, with %q", order, losses, proof)
		}
	}
}

// Otherwise its next start could elect a leader that lacks those entries.
func TestABrokerThatHasLostEntriesNeverStartsAgain(t *testing.T) {
	playScene(t, 1, crashPlan, func(r *run) {
		c, b2 := &crash{confirmed: map[string][]string{}, older: image{}}, r.hosts[1]
		setBack := func() error {
			b2.stayDown(time.Hour)
			b2.wipe()
			return c.older.write(b2.mount())
		}
		expectExit := func(want error) func() error {
			return func() error {
				if err := r.runOnce(b2); !errors.Is(err, want) {
					return fmt.Errorf("b2 has ended with %q, want %q", err, want)
				}
				return nil
			}
		}
		r.playPhases(
			do((*host).switchOn, r.hosts...), r.awaitHealth, r.declareCrashQueues,
			func() error { return c.older.read(b2.mount(), "/data") },
			func() error { return c.fill(r) }, setBack, expectExit(broker.ErrLostEntries), expectExit(log.ErrDamaged),
		)
	})
}
