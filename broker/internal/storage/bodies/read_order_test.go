package bodies

import "testing"

func TestAReaderReadsWholeEntriesWhileMessagesComeInLogOrder(t *testing.T) {
	const entries, want = "1125377777777789", "....xxxxxxxx...."
	var order readOrder
	for i, index := range entries {
		if got := order.isScattered(1, uint64(index)); got != (want[i] == 'x') {
			t.Errorf("message %d of the entries %s is scattered: %v, want %s", i, entries, got, want)
		}
	}
}
