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
	c.expect(`mkdir .ci && cp '`+scripts+`'/{run,full,runner,skip,lint} .ci && git init -q`, true, "")
	c.write(".ci/steps", steps)
	c.expect("git add . && git -c user.name=a -c user.email=a@example.com commit -qm first", true, "")
	return c
}

func (c clone) write(path, text string) {
	c.t.Helper()
	path = filepath.Join(c.dir, path)
	testsupport.Must(c.t, os.MkdirAll(filepath.Dir(path), 0o700))
	testsupport.Must(c.t, os.WriteFile(path, []byte(text), 0o600))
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

// The step beside can end only after first has begun. It notes its priority.
func TestAStepBesideOthersHasALowPriorityAndEndsBeforeWait(t *testing.T) {
	c := newClone(t)
	c.write("beside", `read -r <"$RAN.pipe"; test "$(nice)" -ge 15 && echo beside >>"$RAN"`)
	c.write(".ci/steps", steps+`
first() { note first; echo >"$RAN.pipe"; }
gate='
beside  bash beside &
first   first
wait
last    last
'
full=$gate
`)
	const order = "first beside last"
	c.expect(`mkfifo "$RAN.pipe"; .ci/run`, true, order, "steps: 3 passed, 0 failed, 0 skipped, 0 missing")
	c.expect(`touch edited; .ci/full`, true, order, "steps: 3 passed, 0 failed, 0 skipped, 0 missing")
	c.expect(".ci/full wait", false, "", "No step is called wait")
}

func TestOnlyAPassWithTheSameInputsIsReused(t *testing.T) {
	c := newClone(t)
	c.write(".ci/steps", steps+`
inputs_flaky() { cat input; }
gate='
flaky flaky
'
full=$gate
`)
	c.expect("echo 1 >input; .ci/run", false, "flaky")
	c.expect(`touch "$RAN.mended"; .ci/run`, true, "flaky")
	c.expect("touch other; CI=true .ci/run", true, "", "reused   flaky (not run", "0 passed, 0 failed, 0 skipped, 0 missing, 1 reused")
	c.expect("echo 2 >input; .ci/run", true, "flaky")
	c.expect(`rm "$RAN.mended"; .ci/full flaky`, false, "flaky")
	c.expect(".ci/run", false, "flaky")
	c.expect(`touch "$RAN.mended"; rm input; .ci/run; .ci/run`, true, "flaky flaky")
}

func TestTheInputsOfALintAreTheFilesThatItReads(t *testing.T) {
	c := newClone(t)
	const page = "broker/internal/api/page/"
	files := []struct{ path, text, part string }{
		{"go.mod", "module example.com/root\ngo 1.21\n", "modules"},
		{"used/used.go", "package used\n", "modules"},
		{"unused/unused.go", "package unused\n", ""},
		{"nested/go.mod", "module example.com/nested\ngo 1.21\nrequire example.com/root v0.0.0\nreplace example.com/root => ../\n", "modules"},
		{"nested/nested.go", "package nested\nimport _ \"example.com/root/used\"\n", "modules"},
		{"tool", "#!/bin/sh\n", "scripts"},
		{"tool.py", "", "scripts"},
		{page + "web/src/main.tsx", "", "page"},
		{page + "built/page.js", "", "page"},
	}
	for _, f := range files {
		c.write(f.path, f.text)
	}
	const describe = `export HOME=$RAN.home GOFLAGS=; ` +
		`for part in modules scripts page; do GO=go STATICCHECK=1 .ci/lint --inputs $part >"$RAN.$part.new" || exit; ` +
		`cmp -s "$RAN.$part"{,.new} || echo $part >>"$RAN"; mv "$RAN.$part"{.new,}; done`
	c.expect(describe, true, "modules scripts page")
	for _, f := range files {
		c.expect("echo >>"+f.path+"; "+describe, true, f.part)
	}
	c.expect("echo >>.ci/lint; "+describe, true, "modules scripts page")
}
