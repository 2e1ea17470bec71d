package queueargs

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestATimeoutInDigitsCounts(t *testing.T) {
	q := &topology.Queue{Name: "q", Type: "quorum", Arguments: amqp.Table{"x-consumer-timeout": "60000"}}
	for own, want := range map[any]time.Duration{nil: time.Minute, "1000": time.Second, "0": 0} {
		if got := ConsumerTimeout(q, own, time.Hour); got != want {
			t.Errorf("the consumer's argument is %v: got %v, want %v", own, got, want)
		}
	}
}

func TestAnInvalidTimeoutHidesNoOtherTimeout(t *testing.T) {
	q := &topology.Queue{Name: "q", Type: "quorum", Arguments: amqp.Table{"x-consumer-timeout": "soon"}}
	if got := ConsumerTimeout(q, "soon", time.Hour); got != time.Hour {
		t.Errorf("got %v, want the broker's hour", got)
	}
	attach, err := topology.Preview([]policies.Policy{
		{Name: "p", Pattern: "q", ApplyTo: "queues", Definition: amqp.Table{"consumer-timeout": int64(1000)}},
	})
	if err != nil {
		t.Fatal(err)
	}
	attach(q)
	if got := ConsumerTimeout(q, "soon", time.Hour); got != time.Second {
		t.Errorf("got %v, want the policy's second", got)
	}
}
