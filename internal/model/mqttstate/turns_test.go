package mqttstate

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
	if !s.turns.MustWait(2, 7) {
		t.Error("the late end of an earlier turn lets the second writer go, want it to wait")
	}
	for i, holder := range holders {
		former, _ := s.turns.Replaced(holder, 7, "k")
		s.Withdraw(func(m *Retained) bool { return m == written[holder] }, former)
		if got, want := s.RetainedAt("k"), written[2-2*i]; got != want || s.turns.MustWait(holder, 7) {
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
		"an end": func(turns *Turns) { turns.End(busy, 1) },
		"too many turns": func(turns *Turns) {
			for n := range uint64(MaxTurns) {
				turns.Begin(busy, 2+n)
			}
		},
	} {
		var turns Turns
		for _, holder := range []uint64{stalled, leaving, busy, next} {
			turns.Begin(holder, 1)
			turns.Join(holder, "k", nil)
		}
		turns.forget(leaving)
		if !turns.MustWait(busy, 1) {
			t.Error("a writer that has only left lets the next one go, want it to wait")
		}
		finish(&turns)
		if turns.MustWait(next, 1) {
			t.Errorf("after %s, a writer waits for an overtaken one, want it to go on", name)
		}
		if _, known := turns.Replaced(stalled, 1, "k"); !known {
			t.Errorf("after %s, the overtaken writer has no former message, want it kept for a withdrawal", name)
		}
	}
}

func TestAWriterWithSeveralTurnsWaitsOnlyForOthers(t *testing.T) {
	const busy, other = 1, 2
	var turns Turns
	for number, holder := range []uint64{busy, busy, other, busy} {
		turns.Begin(holder, uint64(number))
		turns.Join(holder, "k", nil)
	}
	if turns.MustWait(busy, 1) || !turns.MustWait(other, 2) || !turns.IsAwaited(busy, 1) {
		t.Error("want the second turn to follow the first at once, and the other writer to await both")
	}
	turns.End(busy, 1)
	if turns.MustWait(other, 2) || !turns.MustWait(busy, 3) || turns.IsAwaited(busy, 3) {
		t.Error("want the other writer to go on, and the last turn to wait for it")
	}
}
