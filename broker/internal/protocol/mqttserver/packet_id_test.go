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
		place := placeOf(&c.delivery)
		if own, shared := ownIDs.at(place), sharedIDs(0, 1).at(place); own != c.own || shared != c.shared {
			t.Errorf("message %d has the ids %d and %d, want %d and %d", c.delivery.Message, own, shared, c.own, c.shared)
		}
	}
}

func TestSharedQueuesHaveDisjointPacketIDs(t *testing.T) {
	for queues := 1; queues <= maxSharedRanges; queues++ {
		firstFree := int(ownIDs.first + ownIDs.size)
		for rank := range queues {
			r := sharedIDs(rank, queues)
			end := int(r.first) + int(r.size)
			if int(r.first) != firstFree || end > math.MaxUint16 || r.size%2 == 0 {
				t.Errorf("queue %d of %d has the ids %+v, want an odd number of valid ids from %d on", rank, queues, r, firstFree)
			}
			firstFree = end
		}
	}
	if got, want := sharedIDs(maxSharedRanges+1, maxSubscriptions), (idRange{first: 38652, size: 1791}); got != want {
		t.Errorf("a queue beyond the last range has the ids %+v, want the second range, %+v", got, want)
	}
}

func TestAPacketIDInUseIsNotGivenAgain(t *testing.T) {
	f := flights{list: []*flight{{id: ownIDs.first}, {id: spareIDs}, {id: 1}}, lastSpare: spareIDs - 1}
	for _, c := range [][2]uint16{{ownIDs.first + 1, ownIDs.first + 1}, {ownIDs.first, 2}, {0, 3}} {
		if got := f.freeID(c[0]); got != c[1] {
			t.Errorf("a message that wants the id %d got %d, want %d", c[0], got, c[1])
		}
	}
}
