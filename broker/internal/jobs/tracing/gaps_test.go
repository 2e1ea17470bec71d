package tracing

import (
	"maps"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/traces"
)

func TestEachGapStaysAndShowsOnlyWithItsStories(t *testing.T) {
	minute := func(n int64) time.Time { return time.Unix(60*n, 0) }
	found := searchAll(t, []traces.Step{
		{Time: minute(1), Fingerprint: 1, MessageID: "ended", Kind: traces.Published, Queues: []string{"q"}},
		{Time: minute(1), Fingerprint: 1, Kind: traces.Delivered, Queue: "q", Number: 1},
		{Time: minute(1), Fingerprint: 1, Kind: traces.Acked, Queue: "q", Number: 1},
		{Time: minute(2), Fingerprint: 2, MessageID: "open", Kind: traces.Published, Queues: []string{"q"}},
		{Time: minute(4), Broker: "a", Kind: brokerStarted},
		{Time: minute(3), Broker: "a", Kind: leadLost, Detail: unreachable, User: "removed"},
		{Time: minute(5), Fingerprint: 3, MessageID: "late", Kind: traces.Published, Queues: []string{"q"}},
		{Time: minute(6), Broker: "a", Kind: brokerStarted},
	}, Query{Count: 9})
	got := map[string]int{}
	for _, story := range found.Stories {
		got[story.MessageID] = len(story.Gaps)
	}
	if want := map[string]int{"ended": 0, "open": 3, "late": 1}; !maps.Equal(got, want) || found.Gaps[0].Broker != "removed" {
		t.Errorf("the stories have %v of the gaps %+v, want %v, and the oldest first", got, found.Gaps, want)
	}
}
