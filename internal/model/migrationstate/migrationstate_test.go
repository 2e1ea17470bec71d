package migrationstate

import "testing"

func TestOnlyTheRunningMigrationMayWrite(t *testing.T) {
	running, none := State{Fence: "second"}, State{}
	if !running.Admits("second") || running.Admits("first") || none.Admits("") {
		t.Error("want only the fence of a running migration admitted")
	}
}

func TestAMarkKeepsItsNamesApart(t *testing.T) {
	var s State
	marks := []EndedQueue{{1, "a b", `c "d"`}, {2, "a", `b c "d"`}}
	for _, mark := range marks {
		s.Put(mark.Key(), mark.Value())
	}
	for _, want := range marks {
		if got, found := s.Mark(want.Key()); !found || got != want {
			t.Errorf("the mark is %+v, want %+v", got, want)
		}
	}
	s.Put("note/other", marks[0].Value())
	s.Put(marks[0].Key(), "")
	for _, key := range []string{"note/other", marks[0].Key()} {
		if got, found := s.Mark(key); found {
			t.Errorf("%s is the mark %+v, want none", key, got)
		}
	}
}
