// Package runner tests .ci/runner, through .ci/run and .ci/full, in a repository with small steps.
package runner

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// Each step notes its name in the file $RAN. The step flaky fails until the file $RAN.mended exists.
const steps = `
note() { echo "$1" >>"$RAN"; }
gate='
first   note first
beside  true &
'
full=$gate'
flaky   flaky
lacking .ci/skip no peer here
last    last
'
flaky() { note flaky; test -e "$RAN.mended" || { echo "--- FAIL: TestFlaky"; return 1; }; }
last() { note last; eval "${LAST:-}"; }
`

type clone struct {
	t   *testing.T
	dir string
	ran string
}

func newClone(t *testing.T) clone {
	t.Parallel()
	for _, tool := range []string{"bash", "git"} {
		if _, err := exec.LookPath(tool); err != nil {
			testsupport.Impossible(t, err.Error())
		}
	}
	scripts, err := filepath.Abs("../../../.ci")
	testsupport.Must(t, err)
	c := clone{t: t, dir: t.TempDir(), ran: filepath.Join(t.TempDir(), "ran")}
	c.expect(`mkdir .ci && cp '`+scripts+`'/{run,full,runner,skip} .ci && git init -q`, true, "")
	testsupport.Must(t, os.WriteFile(filepath.Join(c.dir, ".ci/steps"), []byte(steps), 0o600))
	c.expect("git add . && git -c user.name=a -c user.email=a@example.com commit -qm first", true, "")
	return c
}

// expect runs a command line. It must succeed or fail, run exactly the given steps, and print the texts.
func (c clone) expect(line string, succeeds bool, ran string, texts ...string) {
	c.t.Helper()
	testsupport.Must(c.t, os.WriteFile(c.ran, nil, 0o600))
	command := exec.CommandContext(c.t.Context(), "bash", "-c", line)
	command.Dir = c.dir
	command.Env = append(os.Environ(), "RAN="+c.ran, "RESULTS="+c.ran+".results")
	out, err := command.CombinedOutput()
	if succeeds != (err == nil) {
		c.t.Fatalf("%s: got the error %v, want success=%t:\n%s", line, err, succeeds, out)
	}
	noted, err := os.ReadFile(c.ran)
	testsupport.Must(c.t, err)
	if got := strings.Join(strings.Fields(string(noted)), " "); got != ran {
		c.t.Errorf("%s ran the steps %q, want %q:\n%s", line, got, ran, out)
	}
	for _, text := range texts {
		testsupport.ExpectText(c.t, line, string(out), text)
	}
}

func TestASkipIsNoPass(t *testing.T) {
	c := newClone(t)
	c.expect(".ci/full first lacking", true, "first", "skipped  lacking (", "not run: no peer here", "steps: 1 passed, 0 failed, 1 skipped, 0 missing")
	c.expect("CI=true .ci/full first lacking", false, "first", "every step must run as a whole")
	c.expect("CI=true .ci/run", true, "first", "steps: 2 passed, 0 failed, 0 skipped, 0 missing")
}

func TestTheFullRunGoesOnWhereItStopped(t *testing.T) {
	c := newClone(t)
	c.expect(`touch "$RAN.mended"; LAST='kill $$' .ci/full`, false, "first flaky last")
	c.expect(".ci/full --table", false, "", "missing  last", "missing  beside")
	c.expect(".ci/full", true, "last", "steps: 4 passed, 0 failed, 1 skipped, 0 missing")
	c.expect(".ci/run", true, "first")
	c.expect(".ci/full", true, "")
}

func TestAFailureIsKeptEvenIfTheStepPassesLater(t *testing.T) {
	c := newClone(t)
	c.expect(".ci/full", false, "first flaky last", "FAILED   flaky (", "--- FAIL: TestFlaky", "1 failed")
	c.expect(`touch "$RAN.mended"; .ci/full`, false, "", "FAILED   flaky (")
	c.expect(".ci/full flaky", true, "flaky", "; failed runs before: 1")
	c.expect(`cat "$RESULTS"/*/flaky.failed-1.log`, true, "", "--- FAIL: TestFlaky")
}

func TestAResultBelongsToItsTree(t *testing.T) {
	c := newClone(t)
	c.expect(`touch "$RAN.mended"; .ci/run`, true, "first")
	c.expect("LAST='touch edited' .ci/full", false, "flaky last", "edited", "its result is not kept")
	c.expect(".ci/full --table", false, "", "0 passed, 0 failed, 0 skipped, 5 missing")
	c.expect("rm edited; git clone -q . copy; copy/.ci/full", true, "last")
}
