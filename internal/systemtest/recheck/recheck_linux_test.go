// Package recheck tests .ci/recheck, which decides whether a failed test fails the whole run.
package recheck

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/systemtest"
)

// fakeTest is a template for a test binary. If the number of the current run matches a shell
// pattern, the binary prints a text and fails.
const fakeTest = `#!/bin/sh
echo >>"$RUNS"
case $(wc -l <"$RUNS") in %s) echo '%s'; exit 1; esac
echo '--- PASS: TestA (0.00s)'
`

func TestOnlyAnUnsteadyTestPassesAfterAFailure(t *testing.T) {
	const failure = "--- FAIL: TestA (0.00s)\nFAIL\n"
	type result struct {
		runs             int
		passed, unsteady bool
	}
	for _, c := range []struct {
		name, binary, failsIn, prints string
		want                          result
	}{
		{"never fails", "client.test", "0", "", result{runs: 1, passed: true}},
		{"fails once", "client.test", "1", failure, result{runs: 4, passed: true, unsteady: true}},
		{"fails in the last run too", "client.test", "1|4", failure, result{runs: 4}},
		{"loses a message", "client.test", "1", failure + systemtest.BrokenPromise, result{runs: 1}},
		{"exits early", "client.test", "1", "--- FAIL: TestA (0.00s)", result{runs: 1}},
		{"races", "client.test", "1", failure + "WARNING: DATA RACE", result{runs: 1}},
		{"panics", "client.test", "1", failure + "panic: nil map", result{runs: 1}},
		{"fails outside a test", "client.test", "1", "a goroutine leaked", result{runs: 1}},
		{"tests the log", "log.test", "1", failure, result{runs: 1}},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			binary := filepath.Join(dir, c.binary)
			if err := os.WriteFile(binary, fmt.Appendf(nil, fakeTest, c.failsIn, c.prints), 0o700); err != nil {
				t.Fatal(err)
			}
			// The variable RUNS is set only for the first run, to check that the later runs inherit that run's
			// environment.
			const steps = `RUNS=$1/runs $0 first "$1" "$2" && rm "$2" && $0 again "$1"`
			out, err := exec.CommandContext(t.Context(), "sh", "-c", steps, "../../../.ci/recheck", dir, binary).CombinedOutput()
			runs, _ := os.ReadFile(filepath.Join(dir, "runs"))
			unsteady, _ := os.ReadFile(filepath.Join(dir, "unsteady"))
			if got := (result{len(runs), err == nil, strings.Contains(string(unsteady), "TestA")}); got != c.want {
				t.Errorf("the result is %+v, want %+v:\n%s", got, c.want, out)
			}
		})
	}
}
