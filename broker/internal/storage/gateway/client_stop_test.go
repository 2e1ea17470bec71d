package gateway

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
)

// A failing broker stops its gateways while its groups still run. If another request got the buffer, a local
// leader would log that request's bytes, and no replica could apply the entry.
func TestAFailedSubmissionKeepsItsOpsOutOfThePool(t *testing.T) {
	ops := []byte("the ops that a local leader still holds")
	s := &Submission{Ops: ops, finished: true}
	s.end(raftgroup.Outcome{Err: raftgroup.ErrStopping})
	for range 1000 {
		if taken := raftgroup.TakeOps(); cap(taken) > 0 && &taken[:1][0] == &ops[0] {
			t.Fatal("the pool has handed out the ops")
		}
	}
}
