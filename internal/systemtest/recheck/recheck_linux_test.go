// Package recheck tests .ci/recheck, which decides whether a failed test fails the whole run.
package recheck

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/isolate"
)

const script = "../../../.ci/recheck"

// The tests run go.
func init() { isolate.AdmitTools() }

// result is the outcome of a command that runs the tests of testdata/sample.
type result struct {
	runs             int
	passed, unsteady bool
}

// play runs a command. dir holds the count of runs and the script's report.
func play(t *testing.T, dir string, want result, words ...string) {
	t.Helper()
	command := exec.CommandContext(t.Context(), words[0], words[1:]...)
	command.Env = append(os.Environ(), "RUNS="+filepath.Join(dir, "runs"))
	out, err := command.CombinedOutput()
	runs, _ := os.ReadFile(filepath.Join(dir, "runs"))
	report, _ := os.ReadFile(filepath.Join(dir, "report"))
	got := result{len(runs), err == nil, strings.HasPrefix(string(report), "unsteady: ")}
	if got != want {
		t.Errorf("the result is %+v, want %+v:\n%s", got, want, out)
	}
}

func TestOnlyATimeoutInTheSetUpIsRepeated(t *testing.T) {
	binary := filepath.Join(t.TempDir(), "sample.test")
	out, err := exec.CommandContext(t.Context(), "go", "test", "-c", "-o", binary, "./testdata/sample").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for tests, want := range map[string]result{
		"Passes":                    {runs: 1, passed: true},
		"TimesOut":                  {runs: 2, passed: true, unsteady: true},
		"SubtestsTimeOut":           {runs: 2, passed: true, unsteady: true},
		"AlwaysTimesOut":            {runs: 2, unsteady: true},
		"FailsWhenRepeated":         {runs: 2, unsteady: true},
		"SkipsWhenRepeated":         {runs: 2, unsteady: true},
		"Fails":                     {runs: 1},
		"SetUpFails":                {runs: 1},
		"RestartTimesOut":           {runs: 1},
		"RestartTimesOutInASubtest": {runs: 1},
		"FailsBeforeTheTimeout":     {runs: 1, unsteady: true},
		"FailsInACleanup":           {runs: 1, unsteady: true},
		"FailsInAnotherSubtest":     {runs: 1, unsteady: true},
		"TimesOut|Fails":            {runs: 1, unsteady: true},
		"TimesOut|Panics":           {runs: 1, unsteady: true},
		"TimesOut|Leaks":            {runs: 1, unsteady: true},
	} {
		t.Run(tests, func(t *testing.T) {
			dir := t.TempDir()
			play(t, dir, want, script, filepath.Join(dir, "report"), binary, "-test.run", "^Test("+tests+")$")
		})
	}
	t.Run("without the script", func(t *testing.T) {
		t.Setenv("MIRRORMQ_SETUP_TIMEOUTS", "")
		play(t, t.TempDir(), result{runs: 1}, binary, "-test.run", "^TestTimesOut$")
	})
}

func TestARepeatedRunLeavesNoResultInGosCache(t *testing.T) {
	dir := t.TempDir()
	absolute, err := filepath.Abs(script)
	testsupport.Must(t, err)
	wrapper := fmt.Sprintf("'%s' '%s'", absolute, filepath.Join(dir, "report"))
	words := []string{"go", "test", "-exec", wrapper, "-run", "^TestTimesOut$", "./testdata/sample"}
	play(t, dir, result{runs: 2, passed: true, unsteady: true}, words...)
	play(t, dir, result{runs: 3, passed: true, unsteady: true}, words...)
}
