package spans

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/traces"
)

func TestARetrysCopyHasItsOwnTimeInTheQueue(t *testing.T) {
	m := NewMaker("stream")
	for i, s := range []traces.Step{
		{Time: time.Unix(10, 0), Kind: traces.Published, Queues: []string{"q"}},
		{Time: time.Unix(11, 0), Kind: traces.Delivered, Queue: "q", Number: 1},
		{Time: time.Unix(14, 0), Kind: traces.Acked, Queue: "q", Number: 1},
		{Time: time.Unix(20, 0), Kind: traces.Delivered, Queue: "q", Number: 2},
		{Time: time.Unix(13, 0), Kind: traces.Published, Queues: []string{"q"}}, // Its broker is late.
	} {
		s.Parent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
		m.Add(uint64(i), s)
	}
	var got []string
	for _, span := range append(m.Take(), m.Take()...) {
		got = append(got, fmt.Sprint(span.Name, " ", time.Duration(span.EndTimeUnixNano-span.StartTimeUnixNano)))
	}
	if want := []string{"route amq.default 0s", "wait q 1s", "route amq.default 0s", "ack q 3s", "wait q 7s"}; !slices.Equal(got, want) {
		t.Errorf("the spans are %q, want %q", got, want)
	}
}
