package cluster

import (
	"bytes"
	"log/slog"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/snapshot"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// countingBackbone counts the bytes that return to the lanes' windows.
type countingBackbone struct {
	Backbone
	consumed int
}

func (b *countingBackbone) Consumed(_ backbone.Class, _ string, bytes int) { b.consumed += bytes }

func TestOnlyAStandbyWithAFullDiskDropsEntriesAndCheckpoints(t *testing.T) {
	for _, c := range []struct {
		name  string
		self  string
		alarm apitypes.Alarm
		class backbone.Class
		drops bool
	}{
		{"entries for a full standby", "s1", apitypes.LowOnDisk, backbone.Replication, true},
		{"a checkpoint for a full standby", "s1", apitypes.LowOnDisk, backbone.Transfer, true},
		{"entries for a standby with both alarms", "s1", apitypes.LowOnMemoryAndDisk, backbone.Replication, true},
		{"a question for a full standby", "s1", apitypes.LowOnDisk, backbone.Gateway, false},
		{"entries for a standby that is low on memory", "s1", apitypes.LowOnMemory, backbone.Replication, false},
		{"entries for a full voter", "b1", apitypes.LowOnDisk, backbone.Replication, false},
	} {
		var logged bytes.Buffer
		receiver := &Cluster{statuses: newStatuses(c.self, nil), transfers: new(snapshot.Transfers)}
		receiver.Layout = NewLayout(LayoutConfig{Self: c.self}, withStandby(t), 1)
		receiver.Logger = slog.New(slog.NewTextHandler(&logged, nil))
		receiver.statuses.setAlarm(c.self, c.alarm)
		lanes := new(countingBackbone)
		receiver.started.Store(new(Backbone(lanes)))

		receiver.Message(c.class, "b2", []byte{0xff}) // A broker that reads this message logs that it is malformed.
		if drops := logged.Len() == 0; drops != c.drops {
			t.Errorf("%s: dropped is %t, want %t", c.name, drops, c.drops)
		}
		if lanes.consumed != 1 {
			t.Errorf("%s: %d bytes return to the lane's window, want 1", c.name, lanes.consumed)
		}
	}
}
