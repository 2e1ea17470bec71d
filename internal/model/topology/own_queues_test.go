package topology

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestNoPolicyAppliesToTheBrokersOwnQueues(t *testing.T) {
	d := newDriver(t)
	put := func(operator bool) {
		p := policies.Policy{Vhost: "/", Name: "all", Operator: operator, Pattern: ".*", ApplyTo: "all", Definition: amqp.Table{"max-length": int64(1)}}
		expectCode(t, "putting a policy", d.do(d.must(AppendPutPolicy(nil, &p))), OK)
	}
	put(false)
	d.exchange("recent", RecentHistoryKind, nil)
	governed := map[string]bool{
		d.declare(*d.state.Exchange("/", "recent").HistoryQueue()).Name:                                             false,
		d.declare(Queue{Name: ReplyQueuePrefix + "a", Type: "classic", Exclusive: true, Owner: "client"}).Name:      false,
		d.declare(Queue{Name: "mqtt-hub-a", Type: "classic", Exclusive: true, Owner: BrokerOwnerPrefix + "a"}).Name: false,
		d.declare(Queue{Name: "mqtt-hub-b", Type: "classic", Exclusive: true, Owner: "client"}).Name:                true,
		d.declare(Queue{Name: "mqtt-subscription-cqos1", Type: "classic", Durable: true}).Name:                      true,
	}
	for _, step := range []func(){func() {}, func() { put(true) }, d.restart} {
		step()
		for name, want := range governed {
			if got := d.state.RegisteredQueue("/", name).Policies() != nil; got != want {
				t.Errorf("a policy applies to %s: got %v, want %v", name, got, want)
			}
		}
	}
}

func TestTheQueueLimitIgnoresTheBrokersOwnQueuesFromItsLevelOn(t *testing.T) {
	d := newDriver(t)
	declare := func(id entry.QueueID, name, owner string) OpResult {
		return d.do(d.must(AppendDeclareQueue(nil, &Queue{ID: id, Vhost: "/", Name: name, Type: "classic", Exclusive: true, Owner: owner})))
	}
	const broker = BrokerOwnerPrefix + "a"
	d.do(AppendRaiseFormatLevel(nil, ownQueuesLevel-1))
	d.do(AppendPutLimit(nil, LimitOf{Name: "/"}, MaxQueues, 1))
	expectCode(t, "the broker's first queue", declare(1, "own1", broker), OK)
	expectCode(t, "the broker's second queue beside release 0.4.0", declare(2, "own2", broker), Full)
	expectCode(t, "a client's queue beside release 0.4.0", declare(3, "a", "client"), Full)

	d.do(AppendRaiseFormatLevel(nil, ownQueuesLevel))
	d.restart()
	expectCode(t, "a client's first queue", declare(3, "a", "client"), OK)
	expectCode(t, "the broker's second queue", declare(2, "own2", broker), OK)
	d.do(AppendDeleteOwned(nil, broker))
	expectCode(t, "a client's second queue", declare(4, "b", "client"), Full)
	added := []*Queue{{Vhost: "/", Name: "b"}, {Vhost: "/", Name: historyPrefix + "a"}}
	if got := d.state.QueueCountsWith(added)["/"]; got != 2 {
		t.Errorf("an import would count %d queues, want 2", got)
	}
}
