package log

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
)

// Regression: a power failure could keep the name of a batch's later segment, and lose that of an earlier one.
func TestALogOpensAfterAPowerFailureWithinABatchOfSeveralSegments(t *testing.T) {
	const steps, seedsPerStep = 16, 20
	for seed := range uint64(steps * seedsPerStep) {
		disk := memdisk.New(seed)
		l := openInMemory(t, disk.Mount())
		fill(t, l, 1, 1, 1, 1, bubbleBody)
		disk.After(1+int(seed%steps), disk.LosePower)
		if await(l, Append{Group: 1, Entries: entries(1, 1, 2, 6, small)}) == nil {
			t.Fatalf("seed %d: the batch is complete, want the power to fail within it", seed)
		}
		wantOnlyFaults(t, l.Close())

		l, err := Open(memoryDir, Options{Files: disk.Mount(), SegmentBytes: small})
		if err != nil {
			t.Fatalf("seed %d: %v, want the log to open", seed, err)
		}
		wantEntry(t, l, 1, 1, 1, bubbleBody)
		mustClose(t, l)
	}
}
