package cluster

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/peermsg"
	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
)

func TestClearedAlarmIsAnnouncedRepeatedly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNetwork(t, "b1", "b2")
		b1, b2 := n["b1"], n["b2"]
		b1.meet("b2")
		b2.meet("b1")
		b2.Statuses.Receive("b1", peermsg.Status{Alarm: "low on disk", Sent: time.Now().UnixMilli()})
		if b2.alarm != "low on disk" {
			t.Fatalf("b2's alarm is %q, want \"low on disk\"", b2.alarm)
		}
		b1.Spawn(b1.Run)
		<-time.After(peers.StatusInterval + time.Millisecond)
		synctest.Wait()
		if b2.alarm != "" {
			t.Errorf("b2's alarm is still %q, want none", b2.alarm)
		}
	})
}
