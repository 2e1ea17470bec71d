package testsupport

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"sync"
	"testing"
	"time"
)

// timeoutsVariable names the file in which .ci/recheck collects the tests whose set-up timed out.
const timeoutsVariable = "MIRRORMQ_SETUP_TIMEOUTS"

// begun holds the names of the running tests that have called SetUp.
var begun sync.Map

// SetUp calls start, and ends the test if start fails. start may only start brokers, and wait for
// their first leaders or their format level. Its context ends after the limit.
//
// A timeout of start is the only failure that CI may repeat. This holds only for a test's first call,
// and not in a subtest of a test that has made one: by then there may be messages to lose.
//
// Under .ci/recheck, such a timeout skips the test and asks for another run. It does not fail the
// test, so any failure of the test binary has another cause, and is final. Telling the two apart by
// their output would not work, because t.Log and t.Error print the same.
func SetUp(t testing.TB, limit time.Duration, start func(context.Context) error) {
	t.Helper()
	first := beginSetUp(t)
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	err := start(ctx)
	if err == nil {
		return
	}
	timedOut := ctx.Err() != nil && errors.Is(err, context.DeadlineExceeded)
	list := os.Getenv(timeoutsVariable)
	if !first || !timedOut || list == "" {
		t.Fatal(err)
	}
	Must(t, appendLine(list, fmt.Sprintf("%s %.500q", t.Name(), err)))
	t.Skipf("the set-up timed out after %v: %v", limit, err)
}

// beginSetUp records a call of SetUp. It reports whether the call is the first of t and its parents.
func beginSetUp(t testing.TB) bool {
	for name := t.Name(); name != "."; name = path.Dir(name) {
		if _, found := begun.Load(name); found {
			return false
		}
	}
	begun.Store(t.Name(), true)
	t.Cleanup(func() { begun.Delete(t.Name()) })
	return true
}
