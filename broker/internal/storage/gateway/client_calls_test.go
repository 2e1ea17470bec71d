package gateway

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
)

// Regression: the target of a transfer was slow, a third broker was elected, and nobody asked that broker.
func TestAnOvertakenTransferIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newClientUnderTest(t, 3)
		u.ledBy("b3", 1)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		ended := make(chan error)
		go func() { ended <- u.Transfer(ctx, "b1") }()
		synctest.Wait()
		u.hearReply("b3", 1, 1, groupmsg.NewReply(nil))
		u.ledBy("b2", 3)
		<-time.After(transferAttempt)
		synctest.Wait()
		if _, calls := u.Pending(); calls != 1 {
			t.Errorf("%d calls wait for the new leader, want 1", calls)
		}
		u.hearReply("b2", 3, 2, groupmsg.NewReply(nil))
		u.ledBy("b1", 4)
		if err := <-ended; err != nil {
			t.Errorf("the transfer ended with %v, want success", err)
		}
	})
}
