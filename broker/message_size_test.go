package broker

import "testing"

func TestMemoryLimitsTheSizeOfMessages(t *testing.T) {
	c := Config{MaxMessageSize: 128 << 20}
	for memory, want := range map[int64]int64{512 << 20: 32 << 20, c.memoryNeeded(): 128 << 20, 64 << 30: 128 << 20, 0: 128 << 20} {
		if got := c.largestMessage(memory); got != want {
			t.Errorf("with %d bytes of memory the limit is %d, want %d", memory, got, want)
		}
	}
}
