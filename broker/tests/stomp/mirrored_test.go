package stomp

import (
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func TestNoPolicyMirrorsASubscription(t *testing.T) {
	b := start(t)
	b.put("policies/%2f/ha", `{"pattern":".*","definition":{"ha-mode":"all"}}`)
	c := b.login()
	c.Do("SUBSCRIBE id:1 destination:/topic/t x-queue-name:named auto-delete:false")
	c.Do("SUBSCRIBE id:2 destination:/topic/t x-queue-name:durable durable:true")
	for name, want := range map[string]bool{"named": false, "durable": true} {
		q := bt.Get[apitypes.Queue](t, b.Broker, "queues/%2f/"+name)
		if stored := entry.GroupID(q.Group) < entry.Volatile; stored != want {
			t.Errorf("the queue %s is stored: %v, want %v", name, stored, want)
		}
	}
}
