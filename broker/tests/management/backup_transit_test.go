package management

import (
	"slices"
	"sync"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

// Consumers reject every message, so the messages circle between two queues as dead letters. Each
// group has only one replica, so the backup reads one of them from the other broker.
func TestABackupHasTheMessagesThatPassBetweenGroups(t *testing.T) {
	t.Parallel()
	for _, saved := range backUpCirclingMessages(t, true) {
		if different := len(slices.Compact(saved)); different != circling {
			t.Fatalf("the backup has %d different messages, want all %d", different, circling)
		}
	}
}

func TestABackupHasEachDeadLetterWithinAGroupOnce(t *testing.T) {
	t.Parallel()
	for _, saved := range backUpCirclingMessages(t, false) {
		if len(saved) != circling || len(slices.Compact(saved)) != circling {
			t.Fatalf("the backup has the messages %v, want each of %d once", saved, circling)
		}
	}
}

const circling = 100

// backUpCirclingMessages returns the sorted numbers of the messages in each of several backups.
func backUpCirclingMessages(t *testing.T, inTwoGroups bool) (all [][]int) {
	const backups = 20
	c := bt.StartFormedCluster(t, 2, func(c *broker.Config) { c.Groups, c.Copies = 2, 1 })
	b := c.Brokers["b1"]
	bt.AwaitFormed(t, b)
	client := bt.NewClient(t, b)
	for _, pair := range [][2]string{{"there", "back"}, {"back", "there"}} {
		client.Declare(pair[0], amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": pair[1]})
	}
	group := bt.GroupOf(t, b, "there")
	if inTwoGroups {
		group = 3 - group
	}
	c.Post("b1", "move", map[string]any{"vhost": "/", "queue": "back", "group": group}, 200)
	client.PublishRange("there", 0, circling)

	var rejecting sync.WaitGroup
	defer rejecting.Wait()
	for _, queue := range []string{"there", "back"} {
		channel := bt.OpenChannel(t, bt.Dial(t, c.Address("b1")))
		bt.Must(t, channel.Qos(10, 0, false))
		deliveries := bt.ValueOf[<-chan amqp091.Delivery](t)(channel.Consume(queue, queue, false, false, false, false, nil))
		// The channel stays open until the last reject, because a reject on a closed channel ends the connection.
		defer func() { bt.Must(t, channel.Cancel(queue, false)) }()
		rejecting.Go(func() {
			for d := range deliveries {
				if err := d.Reject(false); err != nil {
					t.Error(err)
				}
			}
		})
	}

	for range backups {
		queues := numbersIn(t, bt.BackupOf(t, b, ""))
		saved := slices.Concat(queues["there"], queues["back"])
		slices.Sort(saved)
		all = append(all, saved)
	}
	return all
}
