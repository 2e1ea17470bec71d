package cluster

import (
	"bytes"
	"log/slog"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/lanes"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// countingBackbone counts the bytes that return to the lanes' windows.
type countingBackbone struct {
	lanes.Backbone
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
		receiver, err := New(Config{
			Runtime: base.Runtime{Context: t.Context(), Logger: slog.New(slog.NewTextHandler(&logged, nil))},
			Layout:  placement.NewLayout(placement.LayoutConfig{Self: c.self}, withStandby(t), 1),
			Data:    datadir.Directory{Files: files.OS, Path: t.TempDir()}, Broker: new(testBroker),
		})
		testsupport.Must(t, err)
		receiver.Statuses.SetAlarm(c.alarm)
		counter := new(countingBackbone)
		receiver.Lanes.Use(counter)

		receiver.Message(c.class, "b2", []byte{0xff}) // A broker that reads this message logs that it is malformed.
		if drops := logged.Len() == 0; drops != c.drops {
			t.Errorf("%s: dropped is %t, want %t", c.name, drops, c.drops)
		}
		if counter.consumed != 1 {
			t.Errorf("%s: %d bytes return to the lane's window, want 1", c.name, counter.consumed)
		}
	}
}

func withStandby(t *testing.T) *memberlist.Members {
	m := placement.FoundingMembers(placement.LayoutConfig{Cluster: []string{"b1", "b2", "b3"}}, 1).NextVersion()
	m.Cluster = 1
	m, err := placement.JoinStandby(m, "s1", "s1:6222", 7)
	testsupport.Must(t, err)
	return m
}
