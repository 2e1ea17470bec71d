package messaging

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/routing"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/traces"
)

func TestATraceCallsAnUnrefreshedPublishRefusedIfNoNackWill(t *testing.T) {
	in := &incoming{Publish: routing.Publish{Unrefreshed: true, Options: queueargs.PublishOptions{Sequence: 1}}}
	for tag, want := range map[uint64]traces.Kind{0: traces.Refused, 1: traces.Published} {
		if got := new(tracer).stepOfPublish(in, nil, new(routing.Route), tag, []string{"q"}); got.Kind != want {
			t.Errorf("with the confirm tag %d, the step is %v, want %v", tag, got.Kind, want)
		}
	}
}
