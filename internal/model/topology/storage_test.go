package topology

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestWhichQueuesAreStored(t *testing.T) {
	all := amqp.Table{"ha-mode": "all"}
	for name, c := range map[string]struct {
		queue       Queue
		policy      amqp.Table
		before, now bool
	}{
		"durable":                      {Queue{Durable: true}, nil, true, true},
		"durable auto-delete":          {Queue{Durable: true, AutoDelete: true}, nil, false, true},
		"durable exclusive":            {Queue{Durable: true, Exclusive: true}, all, false, false},
		"transient":                    {Queue{}, amqp.Table{"max-length": int64(1)}, false, false},
		"mirrored to all":              {Queue{}, all, false, true},
		"mirrored to nodes":            {Queue{}, amqp.Table{"ha-mode": "nodes", "ha-params": []any{"a", "b"}}, false, true},
		"mirrored twice":               {Queue{}, amqp.Table{"ha-mode": "exactly", "ha-params": int64(2)}, false, true},
		"one copy":                     {Queue{}, amqp.Table{"ha-mode": "exactly", "ha-params": int64(1)}, false, false},
		"mirrored auto-delete":         {Queue{AutoDelete: true}, all, false, false},
		"mirrored and named by server": {Queue{Name: "amq.gen-a"}, all, false, false},
		"mirrored subscription":        {Queue{Mirroring: Unmirrored}, all, false, false},
		"restored without its policy":  {Queue{Mirroring: Mirrored}, nil, false, true},
	} {
		attach, err := Preview([]Policy{{Name: "p", ApplyTo: "all", Definition: c.policy}})
		testsupport.Must(t, err)
		c.queue.Type = "classic"
		attach(&c.queue)
		if before, now := c.queue.WantsStorage(StorageLevel-1), c.queue.WantsStorage(StorageLevel); before != c.before || now != c.now {
			t.Errorf("%s: stored below the level: %v, at the level: %v; want %v and %v", name, before, now, c.before, c.now)
		}
	}
}
