package testsupport

import (
	"cmp"
	"runtime/debug"
	"slices"
	"testing"
)

// Size returns full, or short if the flag -short is set, as it is in `make test` and under the race
// detector. Use it for the number of seeds, rounds or messages. The gate runs the full size.
func Size[N cmp.Ordered](full, short N) N {
	if testing.Short() {
		return min(full, short) // A flag may have lowered the full size.
	}
	return full
}

// Long skips a test with -short, as in `make test`, and leaves it to .ci/full. Use it for a test that
// takes over a second of CPU time, if quicker ones cover the common cases. Runs with the race detector
// set -short too, but they skip no test.
func Long(t testing.TB) {
	t.Helper()
	if testing.Short() && !HasRaceDetector() {
		t.Skip("skipped with -short: `make test PLAY=all` runs this test")
	}
}

// HasRaceDetector reports whether this program was built with -race.
func HasRaceDetector() bool {
	info, known := debug.ReadBuildInfo()
	return known && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}
