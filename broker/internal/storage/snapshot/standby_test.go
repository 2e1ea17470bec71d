package snapshot

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// countingStandby counts the catch-ups that are under way.
type countingStandby struct {
	refusal error
	running atomic.Int32
}

func (s *countingStandby) BeginCatchUp(context.Context, entry.GroupID) (uint64, error) {
	if s.refusal == nil {
		s.running.Add(1)
	}
	return 0, s.refusal
}

func (s *countingStandby) EndCatchUp() { s.running.Add(-1) }

func TestATransferRunsOnlyWithinItsStandbysCatchUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		standby := &countingStandby{}
		s := &receiver{transfers: &Transfers{Config: Config{Standby: standby}}, context: t.Context()}
		ended := make(chan error)
		go func() {
			_, err := s.receive()
			ended <- err
		}()
		synctest.Wait()
		if standby.running.Load() != 1 {
			t.Errorf("BROKEN PROMISE: a transfer runs in %d catch-ups, want 1", standby.running.Load())
		}
		testsupport.ExpectError(t, "a transfer without messages", <-ended, errTransferLost)

		standby.refusal = errors.New("the state is not saved")
		_, err := s.receive()
		testsupport.ExpectError(t, "a refused transfer", err, standby.refusal)
		if standby.running.Load() != 0 {
			t.Errorf("%d catch-ups are left, want none", standby.running.Load())
		}
	})
}
