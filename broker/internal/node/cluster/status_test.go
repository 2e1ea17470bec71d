package cluster

import (
	"fmt"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
)

func TestClearedAlarmIsAnnouncedRepeatedly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNetwork(t, "b1", "b2")
		b1, b2 := n["b1"], n["b2"]
		b1.meet("b2")
		b2.meet("b1")
		b2.receiveStatus("b1", gateway.NewStatus(nil, "low on disk", time.Now().UnixMilli(), nil))
		if b2.alarm != "low on disk" {
			t.Fatalf("b2's alarm is %q, want \"low on disk\"", b2.alarm)
		}
		b1.Spawn(b1.Run)
		<-time.After(statusInterval + time.Millisecond)
		synctest.Wait()
		if b2.alarm != "" {
			t.Errorf("b2's alarm is still %q, want none", b2.alarm)
		}
	})
}

func TestTheClustersAddressesFitIntoTheSmallestFrame(t *testing.T) {
	b1 := startNetwork(t, "b1")["b1"]
	var addresses []string
	for i := range 100 {
		addresses = append(addresses, fmt.Sprintf("amqp://broker-%d.in-a-cluster.example:5672", i))
	}
	b1.statuses.setAddresses("b1", addresses)
	size := 0
	for _, u := range b1.ClientAddresses(&net.TCPAddr{IP: net.IPv4(10, 0, 0, 1)}) {
		size += len(u.(string)) + 5
	}
	if size < maxAddressBytes/2 || size > maxAddressBytes {
		t.Errorf("the addresses take %d bytes, want %d to %d", size, maxAddressBytes/2, maxAddressBytes)
	}
}
