package apicommands

import (
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func TestQueueShowSaysWhatTheQueueWaitsFor(t *testing.T) {
	for cause, want := range map[string]string{
		"memory": "memory", "disk": "disk space", "target_full": "room in a full dead-letter queue", "no_target": "a queue that takes its dead letters",
	} {
		var q shownQueue
		if err := api.Decode([]byte(`{"waits_for":"`+cause+`","attention_details":[{"reason":"waits_for_room"}]}`), &q); err != nil {
			t.Fatal(err)
		}
		var got strings.Builder
		q.printAttention(&ui.Lines{W: &got})
		if !strings.Contains(got.String(), "Needs attention: waits for "+want+"\n") {
			t.Errorf("got %q, want the queue to wait for %s", got.String(), want)
		}
	}
}

func TestStatusSaysWhichQueuesWaitAndForWhat(t *testing.T) {
	finding := &apitypes.Attention{Count: 6, Cases: []apitypes.Case{
		{Vhost: "/", Queue: "a", Cause: "memory"}, {Vhost: "/", Queue: "b", Cause: "disk"},
		{Vhost: "shop", Queue: "c", Cause: "target_full"}, {Vhost: "/", Queue: "d", Cause: "disk"},
	}}
	want := []string{
		"queue 'a' in vhost '/' waits for memory", "queue 'b' in vhost '/' waits for disk space",
		"queue 'c' in vhost 'shop' waits for room in a full dead-letter queue", "… and 3 more queues",
	}
	if got := describeQueues(finding, 3); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
