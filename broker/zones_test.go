package broker_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// inZones gives the brokers b1…b9 one letter each as their zone.
func inZones(zones string) func(*broker.Config) {
	return func(c *broker.Config) { c.Zone = string(zones[c.Name[1]-'1']) }
}

// Neighbours in the list share a zone, so the founders' placement alone would not survive the loss.
func TestSixBrokersSurviveTheLossOfAZone(t *testing.T) {
	bt.Long(t)
	t.Parallel()
	const groups, each = 3, 20
	c := startFormedCluster(t, 6, inZones("aabbcc"), func(c *broker.Config) { c.Groups = groups })
	p := bt.Confirming(t, c.Address("b6"))
	var queues []string
	for used := map[entry.GroupID]bool{}; len(used) < groups; {
		queue := fmt.Sprint("q", len(queues))
		p.Declare(queue, bt.DurableQueue)
		used[bt.GroupOf(t, c.Brokers["b6"], queue)] = true
		queues = append(queues, queue)
	}
	sent := uint64(0)
	publish := func(queues ...string) {
		for _, queue := range queues {
			for _, body := range bt.Numbers(each) {
				p.Publish("", queue, body)
			}
			p.ExpectAcks(sent+1, sent+each)
			sent += each
		}
	}
	publish(queues...)
	c.Eventually("all brokers to have zones", func() bool {
		return !slices.ContainsFunc(c.Status("b6").Brokers, func(b apitypes.Broker) bool { return b.Zone == "" })
	})
	for left := c.Status("b6").RebalancesLeft; left > 0; left = c.Status("b6").RebalancesLeft {
		c.Eventually("a replica to move", func() bool { return c.Status("b6").RebalancesLeft < left })
	}
	c.Eventually("no group to depend on a zone", func() bool {
		status := c.Status("b6")
		return status.ZoneRisks == nil && status.RebalancesLeft == 0
	})

	c.cut("b1")
	c.cut("b2")
	publish(queues...)
	p.Declare("later", bt.DurableQueue)
	publish("later")
	p.ExpectQueue("later", bt.Numbers(each)...)
	for _, queue := range queues {
		p.ExpectQueue(queue, slices.Repeat(bt.Numbers(each), 2)...)
	}
}

func TestARestartChangesTheZoneAndWhatNeedsAttention(t *testing.T) {
	t.Parallel()
	c := startFormedCluster(t, 3, inZones("aab"))
	attention := func(as string) string { return bt.Request(t, c.Brokers["b1"], as, "GET", "attention", "", 200) }
	c.Eventually("the zone to need attention", func() bool {
		return strings.Contains(attention(bt.Guest), `"zone":"a","groups":[0,1]`)
	})
	bt.AddUser(t, c.Brokers["b1"], ".*", ".*", ".*", "management")
	if got := attention("u:u"); strings.Contains(got, "zone") {
		t.Errorf("a user without monitoring rights sees %s, want nothing about zones", got)
	}
	config := c.Configs["b2"]
	config.Zone = ""
	c.Configs["b2"] = config
	c.Stop("b2")
	c.Start("b2")
	c.Eventually("b2 to have no zone", func() bool { return c.Member("b1", "b2").Zone == "" })
	if got := attention(bt.Guest); strings.Contains(got, "zone") {
		t.Errorf("%s needs attention, want no zone", got)
	}
}

func TestABadZoneIsRefused(t *testing.T) {
	for _, zone := range []string{"a b", "$(ZONE)", "a\nb", strings.Repeat("a", 64)} {
		err := broker.Config{Data: t.TempDir(), Zone: zone}.Validate()
		if err == nil || !strings.Contains(err.Error(), fmt.Sprintf("zone %q", zone)) {
			t.Errorf("Validate = %v, want an error that names the zone %q", err, zone)
		}
	}
}
