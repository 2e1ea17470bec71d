package apicommands

import (
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func TestStatusSaysWhichQueuesWaitAndForWhat(t *testing.T) {
	finding := &apitypes.Attention{Count: 6, Cases: []apitypes.Case{
		{Vhost: "/", Queue: "a", Cause: "memory"}, {Vhost: "/", Queue: "b", Cause: "disk"},
		{Vhost: "shop", Queue: "c", Cause: "target_full"}, {Vhost: "/", Queue: "d", Cause: "disk"},
	}}
	want := []string{
		"queue 'a' in vhost '/' waits for memory", "queue 'b' in vhost '/' waits for disk space",
		"queue 'c' in vhost 'shop' waits for room in a full dead-letter queue", "… and 3 more queues",
	}
	if got := describeWaitingQueues(finding, 3); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
