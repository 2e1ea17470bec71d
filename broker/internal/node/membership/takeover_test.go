package membership

import (
	"errors"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/backbone"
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

func TestABrokerOnNATSObeysOnlyItsOwnClusterAndItsSuccessors(t *testing.T) {
	const same, elsewhere = "old:6222", "other:6222"
	lost := []memberlist.Member{{Name: "b1", Backbone: same, Lost: true}}
	promoted := &memberlist.Members{Cluster: 9, Brokers: lost, Takeover: &entry.Takeover{From: 7}}
	recovered := &memberlist.Members{Cluster: 9, Brokers: lost}
	plain := &memberlist.Members{Cluster: 7, Brokers: []memberlist.Member{{Name: "b1", Backbone: same}}}
	for name, c := range map[string]struct {
		cluster                   uint64
		address                   string
		other                     *memberlist.Members
		isEmbedded, wantUnrelated bool
	}{
		"the lost site, moved":               {cluster: 7, address: elsewhere, other: promoted},
		"a founder at the lost site":         {address: same, other: promoted},
		"a stranger beside a promoted site":  {cluster: 8, address: elsewhere, other: promoted, wantUnrelated: true},
		"a broker that a recovery left out":  {cluster: 7, address: same, other: recovered},
		"a stranger beside a recovery":       {cluster: 8, address: elsewhere, other: recovered, wantUnrelated: true},
		"a member, moved":                    {cluster: 7, address: elsewhere, other: plain},
		"a stranger with the same addresses": {cluster: 8, address: same, other: plain, wantUnrelated: true},
		"a late founder":                     {address: same, other: plain},
		"another cluster's founder":          {address: elsewhere, other: plain, wantUnrelated: true},
		"the embedded backbone":              {address: elsewhere, other: promoted, isEmbedded: true},
	} {
		config := backbone.Config{Name: "b1", Peers: map[string]string{"b1": c.address}}
		if !c.isEmbedded {
			config.NATS = "nats"
		}
		l := NewEndpoint(datadir.Directory{}, config)
		if got := l.isUnrelated(&memberlist.Members{Cluster: c.cluster}, c.other); got != c.wantUnrelated {
			t.Errorf("%s: isUnrelated is %v, want %v", name, got, c.wantUnrelated)
		}
	}
}
