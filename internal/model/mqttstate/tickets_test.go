package mqttstate

import "testing"

func TestTwoRefusedWritersLeaveTheMessageBeforeBoth(t *testing.T) {
	var s State
	written := []*Retained{{Key: "k", Message: []byte("stored")}, {Key: "k", Message: []byte("1")}, {Key: "k", Message: []byte("2")}}
	s.Retain(written[0])
	holders := []uint64{1, 2}
	for _, holder := range holders {
		s.Apply(&Change{Parts: HolderPart, Session: Session{Client: string(rune(holder)), Holder: Holder{ID: holder}}})
		s.tickets.Begin(holder, 7)
		s.tickets.Join(holder, "k", s.RetainedAt("k"))
		s.Retain(written[holder])
	}
	s.tickets.End(1, 6)
	if !s.tickets.MustWait(2, 7) {
		t.Error("the late end of an earlier ticket lets the second writer go, want it to wait")
	}
	for i, holder := range holders {
		former, _ := s.tickets.Replaced(holder, 7, "k")
		s.Withdraw(func(m *Retained) bool { return m == written[holder] }, former)
		if got, want := s.RetainedAt("k"), written[2-2*i]; got != want || s.tickets.MustWait(holder, 7) {
			t.Errorf("writer %d leaves %s, want %s and no wait", holder, got.Message, want.Message)
		}
		s.Apply(&Change{IfHolder: holder, Session: Session{Client: string(rune(holder))}})
	}
	if len(s.tickets.lines)+len(s.tickets.byHolder) > 0 {
		t.Errorf("got %+v, want no ticket after the sessions' ends", s.tickets)
	}
}

func TestAStalledWriterDelaysTheOthersOnce(t *testing.T) {
	const stalled, leaving, busy, next = 1, 2, 3, 4
	for name, finish := range map[string]func(*Tickets){
		"an end": func(tickets *Tickets) { tickets.End(busy, 1) },
		"too many tickets": func(tickets *Tickets) {
			for n := range uint64(MaxTickets) {
				tickets.Begin(busy, 2+n)
			}
		},
	} {
		var tickets Tickets
		for _, holder := range []uint64{stalled, leaving, busy, next} {
			tickets.Begin(holder, 1)
			tickets.Join(holder, "k", nil)
		}
		tickets.forget(leaving)
		if !tickets.MustWait(busy, 1) {
			t.Error("a writer that has only left lets the next one go, want it to wait")
		}
		finish(&tickets)
		if tickets.MustWait(next, 1) {
			t.Errorf("after %s, a writer waits for an overtaken one, want it to go on", name)
		}
		if _, known := tickets.Replaced(stalled, 1, "k"); !known {
			t.Errorf("after %s, the overtaken writer has no former message, want it kept for a withdrawal", name)
		}
	}
}

func TestAWriterWithSeveralTicketsWaitsOnlyForOthers(t *testing.T) {
	const busy, other = 1, 2
	var tickets Tickets
	for number, holder := range []uint64{busy, busy, other, busy} {
		tickets.Begin(holder, uint64(number))
		tickets.Join(holder, "k", nil)
	}
	if tickets.MustWait(busy, 1) || !tickets.MustWait(other, 2) || !tickets.IsAwaited(busy, 1) {
		t.Error("want the second ticket to follow the first at once, and the other writer to await both")
	}
	tickets.End(busy, 1)
	if tickets.MustWait(other, 2) || !tickets.MustWait(busy, 3) || tickets.IsAwaited(busy, 3) {
		t.Error("want the other writer to go on, and the last ticket to wait for it")
	}
}
