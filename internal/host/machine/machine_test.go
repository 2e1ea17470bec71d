package machine

import (
	"testing"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

func TestTheSmallestMemoryLimitIsUsed(t *testing.T) {
	none := func() (uint64, error) { return 0, memlimit.ErrNoLimit }
	for _, test := range []struct {
		machine, group memlimit.Provider
		want           int64
	}{
		{memlimit.Limit(8 << 30), memlimit.Limit(1 << 30), 1 << 30},
		{memlimit.Limit(8 << 30), memlimit.Limit(64 << 30), 8 << 30},
		{memlimit.Limit(8 << 30), none, 8 << 30},
		{none, memlimit.Limit(1 << 30), 1 << 30},
		{none, none, 0},
	} {
		if got := smallest(test.machine, test.group); got != test.want {
			t.Errorf("the smallest limit is %d, want %d", got, test.want)
		}
	}
	if Memory() == 0 {
		t.Error("Memory() = 0, want this machine's memory")
	}
}
