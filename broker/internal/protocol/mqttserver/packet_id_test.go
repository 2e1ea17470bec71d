package mqttserver

import (
	"math"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
)

// A client may reconnect at a broker of another release.
func TestPacketIDsStayTheSame(t *testing.T) {
	for _, c := range []struct {
		delivery    messaging.Delivery
		own, shared uint16
	}{
		{messaging.Delivery{Queue: 5, Message: 1}, 8198, 36867},
		{messaging.Delivery{Queue: 5, Message: 28663}, 36860, 65529},
		{messaging.Delivery{Queue: 5, Message: 28664}, 8192, 36861},
		{messaging.Delivery{Queue: math.MaxUint64, Message: 1<<54 | 1}, 12626, 41295},
	} {
		if own, shared := packetIDOf(&c.delivery, false), packetIDOf(&c.delivery, true); own != c.own || shared != c.shared {
			t.Errorf("message %d has the ids %d and %d, want %d and %d", c.delivery.Message, own, shared, c.own, c.shared)
		}
	}
}

func TestAPacketIDInUseIsNotGivenAgain(t *testing.T) {
	f := flights{list: []*flight{{id: firstOwnID}, {id: spareIDs}, {id: 1}}, lastSpare: spareIDs - 1}
	for _, c := range [][2]uint16{{firstOwnID + 1, firstOwnID + 1}, {firstOwnID, 2}, {0, 3}} {
		if got := f.freeID(c[0]); got != c[1] {
			t.Errorf("a message that wants the id %d got %d, want %d", c[0], got, c[1])
		}
	}
}
