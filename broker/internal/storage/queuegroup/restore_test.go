package queuegroup

import (
	"bytes"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/queue"
)

// A former leader may hold an uncommitted entry at an index that a checkpoint replaces. Regression:
// a consumer was waiting for the entry at that index. It read the old entry before the log had stored
// the checkpoint, and so got another message's bytes.
func TestNoEntryOfACheckpointIsReadBeforeItIsInTheLog(t *testing.T) {
	leader := queue.NewMachine()
	var fx queue.Effects
	testsupport.Must(t, leader.Apply(1, queue.AppendBatch(nil, 1), &fx))
	var checkpoint bytes.Buffer
	testsupport.Must(t, leader.Checkpoint(&checkpoint))
	mirror := newSettleTest(t).group
	adopt, err := mirror.Restore(entry.Position{Term: 1, Index: 1}, &checkpoint)
	testsupport.Must(t, err)
	adopt()
	if applied := mirror.Applied(); applied != 0 {
		t.Errorf("entries up to %d can be read before the log has the checkpoint, want none", applied)
	}
	mirror.Installed()
	if applied := mirror.Applied(); applied != 1 {
		t.Errorf("entries up to %d can be read, want up to 1", applied)
	}
}
