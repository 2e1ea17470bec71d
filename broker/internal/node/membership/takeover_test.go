package membership

import (
	"errors"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

func TestALostBrokerTellsAPromotionFromARecovery(t *testing.T) {
	plain, promoted := &memberlist.Members{}, &memberlist.Members{Takeover: &entry.Takeover{Broker: "s1"}}
	for name, c := range map[string]struct {
		own, successor *memberlist.Members
		want           string
	}{
		"an empty founder":                {plain, promoted, "s1 was promoted"},
		"a recovery":                      {plain, plain, "was recovered"},
		"a recovery by release 0.5.0":     {plain, nil, "was recovered"},
		"a recovery of the promoted site": {promoted, promoted, "was recovered"},
	} {
		if err := whyLost(c.own, c.successor); !errors.Is(err, placement.ErrLost) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want an ErrLost that says %q", name, err, c.want)
		}
	}
}
