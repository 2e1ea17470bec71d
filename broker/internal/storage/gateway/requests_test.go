package gateway

import (
	"context"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
)

// scriptedLeader answers each call with its next error, and records the calls.
type scriptedLeader struct {
	answers []error
	asked   []groupmsg.Body
}

func (l *scriptedLeader) callAndWait(_ context.Context, request groupmsg.Body) (*groupmsg.Reply, error) {
	l.asked = append(l.asked, request)
	return groupmsg.Removed{Messages: 7}.Reply(), l.answers[len(l.asked)-1]
}

func TestADeletionWaitsForDeadLettersInItsOwnCall(t *testing.T) {
	leader := &scriptedLeader{answers: []error{groupmsg.ErrDeadLettering, nil, nil}}
	removed, err := Requests{leader}.Delete(t.Context(), 2, false, false)
	want := []groupmsg.Body{groupmsg.Delete{Queue: 2}, groupmsg.AwaitDeadLetters{Queue: 2}, groupmsg.Delete{Queue: 2, DeadLettered: true}}
	if removed != 7 || err != nil || !slices.Equal(leader.asked, want) {
		t.Errorf("the calls %v have removed %d messages (error: %v), want the calls %v and 7", leader.asked, removed, err, want)
	}
}
