package systemtest

import (
	"os"
	"testing"
)

// Impossible skips a test that can't run on this machine. With CI=true it fails the test instead.
func Impossible(t testing.TB, why string) {
	t.Helper()
	if os.Getenv("CI") == "true" {
		t.Fatal("with CI=true this test must run, but", why)
	}
	t.Skip("skipped:", why)
}
