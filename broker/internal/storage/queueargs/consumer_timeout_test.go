package queueargs

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestATimeoutInTextHidesNoOtherTimeout(t *testing.T) {
	q := &topology.Queue{Name: "q", Type: "quorum", Arguments: amqp.Table{"x-consumer-timeout": "5"}}
	if got := ConsumerTimeout(q, "5", time.Hour); got != time.Hour {
		t.Errorf("got %v, want the broker's hour", got)
	}
	attach, err := topology.Preview([]policies.Policy{
		{Name: "p", Pattern: "q", ApplyTo: "queues", Definition: amqp.Table{"consumer-timeout": int64(1000)}},
	})
	if err != nil {
		t.Fatal(err)
	}
	attach(q)
	if got := ConsumerTimeout(q, "5", time.Hour); got != time.Second {
		t.Errorf("got %v, want the policy's second", got)
	}
}
