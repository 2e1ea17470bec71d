package streamprotocol

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	st "github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// locate returns the addresses that Metadata lists, and that of a stream's leader.
func locate(c *st.Client, stream string) (addresses map[uint16]string, leader string) {
	var brokers uint32
	var rest proto.Raw
	c.Send(proto.Metadata, uint32(1), []string{stream})
	c.Expect(proto.Metadata|proto.Response, new(uint32), &brokers, &rest)
	addresses = map[uint16]string{}
	var id uint16
	for range brokers {
		var host string
		var port uint32
		bt.Must(c.T, proto.Scan(rest, &id, &host, &port, &rest))
		addresses[id] = fmt.Sprintf("%s:%d", host, port)
	}
	bt.Must(c.T, proto.Scan(rest, new(uint32), new(string), new(proto.Code), &id))
	return addresses, addresses[id]
}

func TestMetadataSpreadsPartitionsAndOmitsADrainedBroker(t *testing.T) {
	t.Parallel()
	cluster := bt.StartFormedCluster(t, 3, listen, func(c *broker.Config) { c.Groups = 3 })
	for g := range entry.GroupID(3) {
		cluster.PreferredLeader(bt.FirstGroup + g)
	}
	uneven := bt.NewClient(t, cluster.Brokers["b1"])
	for _, name := range strings.Fields("q r s") {
		uneven.Declare(name, amqp091.Table{"x-queue-type": "quorum", "x-queue-leader-locator": "client-local"})
	}
	c, partitions := served{cluster.Brokers["b3"], t}.login("guest"), strings.Fields("a b c d e f")
	c.Call(proto.OK, proto.CreateSuperStream, "super", partitions, partitions, none)
	address := func(name string) string { return cluster.Brokers[name].Addr("stream").String() }
	leaders := func() map[string]int {
		counts := map[string]int{}
		for _, stream := range partitions {
			_, leader := locate(c, stream)
			counts[leader]++
		}
		return counts
	}
	cluster.Eventually("each broker to lead two partitions", func() bool {
		return maps.Equal(leaders(), map[string]int{address("b1"): 2, address("b2"): 2, address("b3"): 2})
	})

	cluster.Post("b1", "drain", apitypes.Member{Broker: "b3"}, 200)
	cluster.Eventually("the metadata to name only the other brokers", func() bool {
		listed, _ := locate(c, "a")
		counts := leaders()
		return len(listed) == 2 && counts[address("b1")]+counts[address("b2")] == len(partitions)
	})

	later, inGroup := strings.Fields("g h i j k l"), map[entry.GroupID]int{}
	served{cluster.Brokers["b1"], t}.login("guest").Call(proto.OK, proto.CreateSuperStream, "later", later, later, none)
	for _, stream := range later {
		inGroup[bt.GroupOf(t, cluster.Brokers["b1"], stream)]++
	}
	if !maps.Equal(inGroup, map[entry.GroupID]int{1: 2, 2: 2, 3: 2}) {
		t.Errorf("during the drain the groups got %v partitions, want 2 each", inGroup)
	}
}
