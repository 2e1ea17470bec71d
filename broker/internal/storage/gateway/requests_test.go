package gateway

import (
	"context"
	"slices"
	"testing"
)

// scriptedLeader answers each call with its next error, and records the calls.
type scriptedLeader struct {
	answers []error
	asked   []Kind
}

func (l *scriptedLeader) callAndWait(_ context.Context, m *Message) (*Message, error) {
	l.asked = append(l.asked, m.Kind)
	return NewRemovedReply(7), l.answers[len(l.asked)-1]
}

func TestADeletionWaitsForDeadLettersInItsOwnCall(t *testing.T) {
	leader := &scriptedLeader{answers: []error{ErrDeadLettering, nil, nil}}
	removed, err := Requests{leader}.Delete(t.Context(), 2, false, false)
	if want := []Kind{MsgDelete, MsgAwaitDeadLetters, MsgDelete}; removed != 7 || err != nil || !slices.Equal(leader.asked, want) {
		t.Errorf("the calls %v have removed %d messages (error: %v), want the calls %v and 7", leader.asked, removed, err, want)
	}
}
