package sockets

import "testing"

func TestShareFilesDividesDescriptors(t *testing.T) {
	const gib = 1 << 30
	for _, test := range []struct {
		files         uint64
		peers         int
		memory        int64
		wanted        int
		want          Shares
		tooManyWanted bool
	}{
		{files: 1 << 20, memory: 10 * gib, want: Shares{393216, 394240, 272, 393216, 4096}},
		{files: 1<<64 - 1, memory: gib, want: Shares{39321, 40345, 272, 39321, 4096}},
		{files: 20_000, memory: gib, want: Shares{18512, 19536, 272, 39321, 32}},
		{files: 20_000, memory: 1, want: Shares{1024, 2048, 272, 1024, 4096}},
		{files: 20_000, memory: gib, wanted: 10, want: Shares{10, 1034, 272, 0, 4096}},
		{files: 1024, memory: gib, want: Shares{676, 728, 104, 39321, 32}},
		{files: 1024, peers: 4, memory: gib, want: Shares{572, 616, 88, 39321, 32}},
		{files: 120, memory: gib, want: Shares{49, 53, 7, 39321, 3}},
		{files: 120, memory: gib, wanted: 50, tooManyWanted: true},
		{files: 20_000, memory: gib, wanted: 20_000, tooManyWanted: true},
	} {
		got, err := shareFiles(test.files, test.peers, test.memory, test.wanted)
		if (err != nil) != test.tooManyWanted || (err == nil && got != test.want) {
			t.Errorf("case %+v: shareFiles returned %+v, %v; want the result that the case lists", test, got, err)
		}
		if own := uint64(got.AMQP + got.HTTP + got.Streams); own >= test.files {
			t.Errorf("case %+v: no file descriptor is left for the log", test)
		}
	}
}
