package devices

import "testing"

func TestTwoRefusedWritersLeaveTheMessageBeforeBoth(t *testing.T) {
	var s State
	written := []*Retained{{Key: "k", Message: []byte("stored")}, {Key: "k", Message: []byte("1")}, {Key: "k", Message: []byte("2")}}
	s.Retain(written[0])
	holders := []uint64{1, 2}
	for _, holder := range holders {
		s.Apply(&Change{Parts: HolderPart, Session: Session{Client: string(rune(holder)), Holder: Holder{ID: holder}}})
		s.turns.Begin(holder, 7)
		s.turns.Join(holder, "k", s.RetainedAt("k"))
		s.Retain(written[holder])
	}
	s.turns.End(1, 6)
	if !s.turns.MustWait(2) {
		t.Error("the late end of an earlier turn lets the second writer go, want it to wait")
	}
	for i, holder := range holders {
		former, _ := s.turns.Replaced(holder, "k")
		s.Withdraw(func(m *Retained) bool { return m == written[holder] }, former)
		if got, want := s.RetainedAt("k"), written[2-2*i]; got != want || s.turns.MustWait(holder) {
			t.Errorf("writer %d leaves %s, want %s and no wait", holder, got.Message, want.Message)
		}
		s.Apply(&Change{IfHolder: holder, Session: Session{Client: string(rune(holder))}})
	}
	if len(s.turns.lines)+len(s.turns.byHolder) > 0 {
		t.Errorf("got %+v, want no turn after the sessions' ends", s.turns)
	}
}

func TestAStalledWriterDelaysTheOthersOnce(t *testing.T) {
	const stalled, leaving, busy, next = 1, 2, 3, 4
	for name, finish := range map[string]func(*Turns){
		"an end":     func(turns *Turns) { turns.End(busy, 1) },
		"a new turn": func(turns *Turns) { turns.Begin(busy, 2) },
	} {
		var turns Turns
		for _, holder := range []uint64{stalled, leaving, busy, next} {
			turns.Begin(holder, 1)
			turns.Join(holder, "k", nil)
		}
		turns.forget(leaving)
		if !turns.MustWait(busy) {
			t.Error("a writer that has only left lets the next one go, want it to wait")
		}
		finish(&turns)
		if turns.MustWait(next) {
			t.Errorf("after %s, a writer waits for an overtaken one, want it to go on", name)
		}
		if _, known := turns.Replaced(stalled, "k"); !known {
			t.Errorf("after %s, the overtaken writer has no former message, want it kept for a withdrawal", name)
		}
	}
}
