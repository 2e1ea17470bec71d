package backlog

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestAnIDFromBeforeARepairCancelsNoMessage(t *testing.T) {
	q := &topology.Queue{ID: 7}
	listed := tagOf(q, 1)
	testsupport.Must(t, checkTag(tagOf(q, 1), listed, true))
	if checkTag(tagOf(q, 2), listed, true) == nil {
		t.Error("BROKEN PROMISE: the id is accepted, although it may name another message now")
	}
}
