package adminstyle

import (
	"strings"
	"testing"

	_ "github.com/mirrormq/mirrormq/internal/testsupport/isolate"
)

func TestOnlyALineThatWouldCreateByMistakeIsRefusedInAdvance(t *testing.T) {
	const ours, runsFirst, refused = "ours", "runs first", "refused"
	for text, want := range map[string]string{
		"declare queue name=orders":           refused,
		"-V test declare queue name=orders":   refused,
		"publish routing_key=q payload=hello": refused,
		"queue declare --passive name=orders": runsFirst,
		"delete queue name=orders":            runsFirst,
		"list queues":                         runsFirst,
		"queue declare orders":                ours,
		"queue declare -- name=orders":        ours,
		"queue declare size=large":            ours,
		"publish orders payload=hello":        ours,
	} {
		got := runsFirst
		if l := parse(nil, strings.Fields(text)); l == nil {
			got = ours
		} else if l.createsByMistake() {
			got = refused
		}
		if got != want {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}
