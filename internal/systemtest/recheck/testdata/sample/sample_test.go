// Package sample has tests that go wrong in their first run, for the tests of .ci/recheck.
package sample

import (
	"context"
	"errors"
	"os"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

var firstRun bool

// TestMain adds a byte to the file RUNS for each run.
func TestMain(m *testing.M) {
	runs, _ := os.ReadFile(os.Getenv("RUNS"))
	firstRun = len(runs) == 0
	if err := os.WriteFile(os.Getenv("RUNS"), append(runs, '.'), 0o600); err != nil {
		panic(err)
	}
	m.Run()
	if leaks {
		os.Exit(1)
	}
}

// leaks makes the binary fail after its tests, as the check for leaked goroutines does.
var leaks bool

func setUp(t *testing.T, hangs bool) {
	testsupport.SetUp(t, 0, func(ctx context.Context) error {
		if hangs {
			return ctx.Err()
		}
		return nil
	})
}

func failOnce(t *testing.T) {
	if firstRun {
		t.Error("a message is lost")
	}
}

func TestPasses(t *testing.T) { setUp(t, false) }

func TestFails(t *testing.T) { failOnce(t) }

func TestTimesOut(t *testing.T) { setUp(t, firstRun) }

func TestAlwaysTimesOut(t *testing.T) { setUp(t, true) }

func TestSubtestsTimeOut(t *testing.T) {
	t.Run("one", TestTimesOut)
	t.Run("two", TestTimesOut)
}

func TestFailsWhenRepeated(t *testing.T) {
	setUp(t, firstRun)
	t.Error("a message is lost")
}

func TestSkipsWhenRepeated(t *testing.T) {
	setUp(t, firstRun)
	t.SkipNow()
}

func TestFailsBeforeTheTimeout(t *testing.T) {
	failOnce(t)
	setUp(t, firstRun)
}

func TestFailsInACleanup(t *testing.T) {
	t.Cleanup(func() { failOnce(t) })
	setUp(t, firstRun)
}

func TestFailsInAnotherSubtest(t *testing.T) {
	t.Run("one", TestTimesOut)
	t.Run("two", TestFails)
}

func TestPanics(t *testing.T) {
	if firstRun {
		panic("a bug")
	}
}

func TestLeaks(*testing.T) { leaks = firstRun }

func TestRestartTimesOut(t *testing.T) {
	setUp(t, false)
	setUp(t, firstRun)
}

func TestRestartTimesOutInASubtest(t *testing.T) {
	setUp(t, false)
	t.Run("one", TestTimesOut)
}

func TestSetUpFails(t *testing.T) {
	testsupport.SetUp(t, 0, func(context.Context) error {
		if firstRun {
			return errors.New("the log is damaged")
		}
		return nil
	})
}
