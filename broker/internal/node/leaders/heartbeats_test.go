package leaders

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/elect"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func TestBrokersWithoutACopyGetFewerBeatsButLearnOfANewLeaderAtOnce(t *testing.T) {
	layout := placement.NewLayout(placement.LayoutConfig{Self: "b2", Cluster: strings.Fields("b1 b2 b3 b4 b5"), Replicas: 3, Groups: 5}, nil, 1)
	beater, now := elect.NewBeater(time.Second), time.Now()
	var audience beatAudience
	for _, c := range []struct {
		name string
		beat elect.Beat
		want string // A stands for all brokers, and m for the mirrors
	}{
		{"a new leader", elect.Beat{Group: 1, Term: 1}, "AAAAAmmmAm"},
		{"a longer log", elect.Beat{Group: 1, Term: 1, Position: entry.Position{Term: 1, Index: 9}}, "mmAm"},
		{"a new term", elect.Beat{Group: 1, Term: 2}, "AAAAAm"},
		{"the topology too", elect.Beat{Group: entry.Topology, Term: 1}, "AAAAAAAA"},
	} {
		beater.Lead(now, c.beat)
		datagram, _ := beater.Make(now, time.Time{}, nil)
		got := ""
		for range c.want {
			switch mirrors, all := audience.choose(layout, datagram); {
			case all:
				got += "A"
			case slices.Equal(mirrors, layout.BrokersOf(1)[1:]):
				got += "m"
			default:
				t.Fatalf("%s: a beat goes to %v, want the mirrors among %v", c.name, mirrors, layout.BrokersOf(1))
			}
		}
		if got != c.want {
			t.Errorf("%s: the beats go to %s, want %s", c.name, got, c.want)
		}
	}
}
