package ledger

import (
	"slices"
	"testing"
)

func expect(t *testing.T, what string, got []int, want ...int) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("the %s messages are %v, want %v", what, got, want)
	}
}

func TestOnlyAConfirmedMessageWithoutAnExcuseCanBeLost(t *testing.T) {
	var l Ledger[int]
	for key := range 6 {
		l.Publish(key)
	}
	l.Nack(1)
	for key := 2; key < 6; key++ {
		l.Confirm(key)
	}
	l.Deliver(2, "", false)
	l.Excuse(3)
	l.Deliver(6, "", false)
	expect(t, "lost", l.Select(Message.IsLost), 4, 5)
	expect(t, "unanswered", l.Select(Message.IsUnanswered), 0)
}

func TestOnlyTheFlagExcusesARepeatOrAWrongOrder(t *testing.T) {
	var l Ledger[int]
	for _, key := range []int{1, 5, 2, 3, 6, 6} {
		l.Deliver(key, "", false)
	}
	l.Deliver(1, "", true)
	l.Deliver(4, "", true)
	expect(t, "repeated", l.Select(Message.IsRepeatedWithoutFlag), 6)
	expect(t, "overtaken", l.Overtaken(), 2, 3)
}

func TestADoubtExplainsOnlyTheEarlierDeliveriesOfItsSource(t *testing.T) {
	var l Ledger[int]
	l.Deliver(1, "a", false)
	l.Deliver(2, "b", false)
	l.Doubt("a")
	l.Deliver(3, "a", false)
	for key := 1; key <= 3; key++ {
		l.Deliver(key, "a", true)
	}
	expect(t, "copied", l.Select(func(m Message) bool { return m.ExtraCopies() == 1 }), 2, 3)
}

func TestAMessageIsForgottenOnceItHasReachedEachQueue(t *testing.T) {
	l := Ledger[int]{Forgets: func(m Message) bool { return m.Confirmed && m.Sources() == 2 }}
	l.Deliver(1, "a", false)
	l.Confirm(1)
	l.Deliver(1, "a", true)
	expect(t, "remembered", l.Select(Message.IsConfirmed), 1)
	l.Deliver(1, "b", false)
	expect(t, "remembered", l.Select(Message.IsConfirmed))
}
