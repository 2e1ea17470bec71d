package damage

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/log"
)

// killedCluster returns three brokers as a kill after fill would leave them. The named ones have lost message 60.
func killedCluster(t *testing.T, damaged ...string) *bt.Cluster {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3, func(c *broker.Config) { c.Groups, c.Fsync = 1, "always" })
	fill(t, c.Brokers["b1"], map[string]any{"x-ack-quorum": "all"})
	for _, name := range c.Names {
		config := c.Configs[name]
		config.Data = bt.CrashCopy(t, config.Data)
		c.Configs[name] = config
	}
	c.Stop(c.Names...)
	for _, name := range damaged {
		spoil(t, c.Configs[name].Data, inLog, 60, zeroSector)
	}
	return c
}

func TestAKilledClusterWhoseLogsAllHaveHolesRecoversItsSoundMessages(t *testing.T) {
	c := killedCluster(t, "b1", "b2", "b3")
	for _, name := range c.Names { // A power failure can take this file.
		bt.Must(t, os.Remove(filepath.Join(c.Configs[name].Data, "log", "index", "newest")))
	}
	_, err := c.StartRetrying(t.Context(), c.Configs["b1"])
	testsupport.ExpectError(t, "a start in the old cluster", err, log.ErrDamaged)
	expectRecovery(t, c)
}

func TestAKilledClusterWithoutAGoodCopyOfAnEntryRecoversItsSoundMessages(t *testing.T) {
	expectRecovery(t, killedCluster(t, "b1", "b2", "b3"))
}

func expectRecovery(t *testing.T, c *bt.Cluster) {
	b2 := bt.ValueOf[*broker.Survivor](t)(broker.ReadSurvivor(c.Configs["b2"].Data, ""))
	defer b2.Close()
	b1 := bt.OpenSurvivor(t, c.Configs["b1"].Data)
	testsupport.ExpectError(t, "a copy from a log with holes", b1.Adopt(b2), log.ErrDamaged)
	bt.Must(t, b1.Close())

	bt.Must(t, bt.OpenSurvivor(t, c.Configs["b1"].Data).Begin(""))
	c.Start("b1")
	if notes := bt.Get[node](t, c.Brokers["b1"], "nodes/b1").Log.SetAside; len(notes) == 0 {
		t.Error("the broker names no loss, want the hole")
	}
	expectQueue(t, c.Brokers["b1"], allBut(60))
}

func TestASurvivorWithHolesTakesASoundReplica(t *testing.T) {
	c := killedCluster(t, "b1")
	b1 := bt.OpenSurvivor(t, c.Configs["b1"].Data)
	bt.Must(t, b1.Adopt(bt.OpenSurvivor(t, c.Configs["b3"].Data)))
	bt.Must(t, b1.Begin(""))
	c.Start("b1")
	expectQueue(t, c.Brokers["b1"], allBut())
}
