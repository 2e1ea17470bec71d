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

func TestAClockThatWasSetBackHidesNoGap(t *testing.T) {
	noon := time.Unix(1e9, 0)
	published := &path{steps: []*record{{Step: traces.Step{Kind: traces.Published, Time: noon}, position: 5}}, open: []string{"q"}}
	for position, want := range map[uint64]int{4: 0, 6: 1} {
		var all gaps
		all.note(&record{Step: traces.Step{Kind: brokerStarted, Broker: "b1", Time: noon.Add(-time.Hour)}, position: position}, 0)
		if got := all.touching(published); len(got) != want {
			t.Errorf("with a start at position %d, the story shows the gaps %v, want %d", position, got, want)
		}
	}
}
