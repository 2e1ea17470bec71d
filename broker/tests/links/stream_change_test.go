package links

import (
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// Both streams begin with the same message, so only the stream's name shows that the position is another's.
func TestAShovelsPositionHoldsForNoOtherStream(t *testing.T) {
	t.Parallel()
	r := newShovelRig(t)
	r.Declare("out", nil)
	for stream, bodies := range map[string]string{"old": "a", "new": "a b"} {
		r.Declare(stream, asStream)
		r.PublishConfirmed(stream, bt.Texts(bodies)...)
	}
	const route = `"src-queue":%q,"src-consumer-args":{"x-stream-offset":"1h"},"dest-queue":"out"`
	out := r.Subscribe("out")
	r.put(route, "old")
	bt.ExpectNext(t, out, "a")
	wait.For(t, "the confirm", func() bool { return r.await(apitypes.LinkRunning, "").Passed == 1 })
	r.put(route, "new")
	if got := string(bt.Next(t, out).Body); got != "a" {
		t.Errorf(bt.BrokenPromise+"the shovel begins the new stream with %q, want its first message", got)
	}
}
