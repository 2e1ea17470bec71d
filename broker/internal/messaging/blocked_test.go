package messaging

import (
	"io"
	"testing"
)

func TestEachAlarmLetsOnlyAnAllowancePass(t *testing.T) {
	s := newTestService(nil, nil)
	c := newClient(s, io.Discard)
	s.connections.add(c)
	expect := func(kind Passage, want int, when string) {
		t.Helper()
		passed := 0
		for passed < 100 && c.AcceptDespiteAlarm(kind, 400_000) {
			passed++
		}
		if passed != want {
			t.Errorf("%s, %d of 100 messages have passed, want %d", when, passed, want)
		}
	}
	for range 2 {
		expect(LatePublishes, 100, "without an alarm")
		s.Block("low on disk")
		expect(LatePublishes, 10, "during an alarm")
		expect(Wills, 10, "after the other kind's allowance")
		s.Block("")
	}
}
