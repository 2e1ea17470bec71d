package topology

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestWhichQueuesAreStored(t *testing.T) {
	all := amqp.Table{"ha-mode": "all"}
	for name, c := range map[string]struct {
		queue  Queue
		policy amqp.Table
		stored bool
	}{
		"durable":                      {Queue{Durable: true}, nil, true},
		"durable auto-delete":          {Queue{Durable: true, AutoDelete: true}, nil, true},
		"durable exclusive":            {Queue{Durable: true, Exclusive: true}, all, false},
		"transient":                    {Queue{}, amqp.Table{"max-length": int64(1)}, false},
		"mirrored to all":              {Queue{}, all, true},
		"mirrored to nodes":            {Queue{}, amqp.Table{"ha-mode": "nodes", "ha-params": []any{"a", "b"}}, true},
		"mirrored twice":               {Queue{}, amqp.Table{"ha-mode": "exactly", "ha-params": int64(2)}, true},
		"one copy":                     {Queue{}, amqp.Table{"ha-mode": "exactly", "ha-params": int64(1)}, false},
		"mirrored auto-delete":         {Queue{AutoDelete: true}, all, false},
		"mirrored and named by server": {Queue{Name: "amq.gen-a"}, all, false},
		"mirrored subscription":        {Queue{Mirroring: Unmirrored}, all, false},
		"restored without its policy":  {Queue{Mirroring: Mirrored}, nil, true},
	} {
		attach, err := Preview([]policies.Policy{{Name: "p", ApplyTo: "all", Definition: c.policy}})
		testsupport.Must(t, err)
		c.queue.Type = "classic"
		attach(&c.queue)
		if got := c.queue.WantsStorage(); got != c.stored {
			t.Errorf("%s: stored: %v, want %v", name, got, c.stored)
		}
	}
}
