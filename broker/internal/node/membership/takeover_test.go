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

func TestOnlyTheLostSiteAndItsEmptyFoundersObeyAPromotedSiteOnNATS(t *testing.T) {
	const lostAt, elsewhere = "old:6222", "other:6222"
	for name, c := range map[string]struct {
		cluster                      uint64
		address, ownName, formerName string
		isEmbedded, wantUnrelated    bool
	}{
		"the lost cluster, moved and renamed": {cluster: 7, address: elsewhere, ownName: "new", formerName: "shop"},
		"a founder with the old flags":        {address: lostAt, ownName: "shop", formerName: "shop"},
		"a founder without a cluster name":    {address: lostAt, formerName: "shop"},
		"a promotion by release 0.6.0":        {address: lostAt, ownName: "shop"},
		"another cluster name":                {address: lostAt, ownName: "staging", formerName: "shop", wantUnrelated: true},
		"another address":                     {cluster: 8, address: elsewhere, formerName: "shop", wantUnrelated: true},
		"the embedded backbone":               {address: elsewhere, ownName: "staging", formerName: "shop", isEmbedded: true},
	} {
		config := backbone.Config{Name: "b1", Peers: map[string]string{"b1": c.address}}
		if !c.isEmbedded {
			config.NATS = "nats"
		}
		l := NewEndpoint(datadir.Directory{}, config)
		l.ClusterName = c.ownName
		promoted := &memberlist.Members{
			Brokers:  []memberlist.Member{{Name: "b1", Backbone: lostAt, Lost: true}},
			Takeover: &entry.Takeover{From: 7, FromName: c.formerName},
		}
		if got := l.isUnrelated(&memberlist.Members{Cluster: c.cluster}, promoted); got != c.wantUnrelated {
			t.Errorf("%s: isUnrelated is %v, want %v", name, got, c.wantUnrelated)
		}
	}
}
