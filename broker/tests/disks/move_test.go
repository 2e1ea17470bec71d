package disks

import (
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// tightDisk has the given room above the alarm.
type tightDisk struct {
	files.System
	room atomic.Int64
}

func (d *tightDisk) FreeSpace(string) (int64, error) { return freeLimit + d.room.Load(), nil }

func TestAMoveThatWouldRaiseTheAlarmIsRefused(t *testing.T) {
	t.Parallel()
	disk := &tightDisk{System: files.OS}
	disk.room.Store(3 * mib)
	c := bt.StartFormedCluster(t, 3, func(config *broker.Config) {
		config.Groups = 2
		if config.Name == "b2" {
			config.Machine.Files = disk
		}
	})
	b := c.Brokers["b1"]
	fillQueue(bt.NewClient(t, b), "q", 4)
	move := apitypes.Relocation{Vhost: "/", Queue: "q", Group: 3 - uint32(bt.GroupOf(t, b, "q"))}
	for _, at := range []string{"b1", "b2"} {
		testsupport.ExpectText(t, "the refusal at "+at, c.Post(at, "move", move, http.StatusConflict), "b2 has only 3")
	}
	disk.room.Store(24 * mib)
	c.Post("b1", "move", move, http.StatusOK)
}
