package deadletter_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/deadletter"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/room"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// withFullDisk gives the worker a gate that lets no dead letter pass.
func withFullDisk(u *workerTest, c *deadletter.Config) {
	c.Room = room.New(room.Config{
		Brokers: func() []room.Broker {
			return []room.Broker{{Name: "b1", Alarm: apitypes.LowOnDisk, IsDiskNearlyFull: true}}
		},
		NextChange: func() <-chan struct{} { return nil },
		BrokersOf:  func(entry.GroupID) []string { return []string{"b1"} },
		OnWait:     func(from room.Source) { u.groups[from.Group].Deaths.OnWait(from.Queue) },
	})
}

func TestAQueueOutlastsADeletionWhileItsDeadLettersWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newWorkerTest(t, 1, withFullDisk)
		u.worker.TopologyReady()
		source, target := u.declare(1, "q", deadTo("dead")), u.declare(1, "dead", nil)
		<-u.reject(source) // The rejection is answered although its dead letter waits.
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := u.gateways[1].Requests.Delete(ctx, source, false, false); !errors.Is(err, groupmsg.ErrDeadLettering) {
			t.Errorf("the deletion returned %v, want ErrDeadLettering", err)
		}
		u.expect(1, source, 0, 1)
		u.expect(1, target, 0, 0)
	})
}
