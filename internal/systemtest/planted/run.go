package planted

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// Errors for a trial that proves nothing, and for a bug that its test misses.
var (
	errNoBuild     = errors.New("the code does not compile")
	errSkipped     = errors.New("the test is skipped")
	errHangs       = errors.New("the test hangs")
	errFailsAnyway = errors.New("the test fails without the bug, or prints the text of its failure")
	errSurvives    = errors.New("THE BUG SURVIVES: the test passes")
	errOtherReason = errors.New("the test fails for another reason")
)

// shownLines is how many lines of a test's output an error quotes from each end.
const shownLines = 30

// runner plants bugs, one at a time.
type runner struct {
	root     string          // the absolute path of the module
	scratch  string          // a folder for the changed copies and the test programs
	shared   string          // the overlay with all bugs that have a switch
	switched map[string]bool // their names
	limit    time.Duration
	clean    map[string]result // the runs without a bug, by their arguments; several bugs can share a test
}

// result is what one call of `go test` has shown.
type result struct {
	problem error // errNoBuild, errNoTest, errSkipped or errHangs; nil if the test has passed or failed
	failed  bool
	output  string
	// complaints is the output without that of the tests that have passed.
	complaints string
}

// event is a line of `go test -json`.
type event struct{ Action, Test, Output string }

// build is a way to compile the tests.
type build struct {
	overlay string // the path of the argument for Go's flag -overlay
	bug     string // the bug to switch on, or ""
}

// newRunner returns a runner that compiles these bugs together. It can try other bugs too.
func newRunner(root, scratch string, limit time.Duration, bugs []bug) (r *runner, err error) {
	r = &runner{root: root, scratch: scratch, limit: limit, clean: make(map[string]result)}
	var files map[string]string
	files, r.switched = switchAll(root, bugs)
	r.shared, err = r.writeOverlay("shared", files)
	return r, err
}

// try returns nil if a bug's test passes without the bug, and fails with it for the right reason. It also returns
// that failure's output.
func (r *runner) try(ctx context.Context, b bug) (failure string, err error) {
	with, err := r.plant(b)
	if err != nil {
		return "", err
	}
	c := b.catcher
	if err := r.checkClean(ctx, c); err != nil {
		return "", fmt.Errorf("without the bug: %w", err)
	}
	planted, err := r.run(ctx, c, with)
	switch {
	case err != nil:
		return "", err
	case planted.problem != nil:
		return "", planted.explain(planted.problem)
	case !planted.failed:
		return "", errSurvives
	case !strings.Contains(planted.complaints, c.failure):
		return "", planted.explain(fmt.Errorf("%w: want %q", errOtherReason, c.failure))
	}
	return planted.linesAbout(c.failure), nil
}

// plant returns a build that has the bug.
func (r *runner) plant(b bug) (build, error) {
	if r.switched[b.name] {
		return build{overlay: r.shared, bug: b.name}, nil
	}
	text, err := b.apply(r.root)
	if err != nil {
		return build{}, err
	}
	overlay, err := r.writeOverlay("single", map[string]string{b.file: text})
	return build{overlay: overlay}, err
}

// writeOverlay writes changed files, and returns the path of the argument for Go's flag -overlay.
func (r *runner) writeOverlay(name string, files map[string]string) (string, error) {
	copies := make(map[string]string)
	for path, text := range files {
		changed := filepath.Join(r.scratch, fmt.Sprintf("%s-%d.go", name, len(copies)))
		if err := os.WriteFile(changed, []byte(text), 0o600); err != nil {
			return "", err
		}
		copies[filepath.Join(r.root, path)] = changed
	}
	list, err := json.Marshal(map[string]map[string]string{"Replace": copies})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(r.scratch, name+".json")
	return overlay, os.WriteFile(overlay, list, 0o600)
}

// checkClean checks that a test passes with all bugs off. The text of its failure must not appear
// then, because that text would not tell one failure from another.
func (r *runner) checkClean(ctx context.Context, c catcher) (err error) {
	key := strings.Join(c.arguments(), " ")
	clean, known := r.clean[key]
	if !known {
		if clean, err = r.run(ctx, c, build{overlay: r.shared}); err != nil {
			return err
		}
		r.clean[key] = clean
	}
	switch {
	case clean.problem != nil:
		return clean.explain(clean.problem)
	case clean.failed, c.failure != "" && strings.Contains(clean.output, c.failure):
		return clean.explain(errFailsAnyway)
	}
	return nil
}

// arguments returns the arguments of `go test` that select the test.
func (c *catcher) arguments() []string {
	arguments := []string{"./" + c.pkg}
	if c.test != "" {
		pattern := strings.ReplaceAll(regexp.QuoteMeta(c.test), "/", "$/^")
		arguments = append(arguments, "-run=^"+pattern+"$")
	}
	return append(arguments, c.flags...)
}

// run runs a test. It turns vet off, which would refuse some bugs, such as unreachable code.
// It keeps the test's program, so that Go links it only once for all bugs with a switch.
func (r *runner) run(ctx context.Context, c catcher, b build) (result, error) {
	program := filepath.Join(r.scratch, "programs", c.pkg, filepath.Base(b.overlay)+".test")
	arguments := []string{"test", "-json", "-count=1", "-vet=off", "-timeout=" + r.limit.String(), "-overlay=" + b.overlay, "-o=" + program}
	command := exec.CommandContext(ctx, "go", append(arguments, c.arguments()...)...)
	command.Dir = r.root
	command.Env = append(os.Environ(), "MIRRORMQ_SETUP_TIMEOUTS=") // .ci/recheck can't repeat a test of another package.
	command.Env = append(command.Env, switchVariable+"="+b.bug)
	var complaints bytes.Buffer
	command.Stderr = &complaints
	events, err := command.Output()
	if len(events) == 0 {
		return result{}, fmt.Errorf("%s: %w\n%s", command, err, &complaints)
	}
	return readResult(events, c.test)
}

// readResult reads the output of `go test -json`.
func readResult(lines []byte, test string) (r result, err error) {
	var events []event
	seen := make(map[event]bool) // by action and test; the test "" is the package
	for decoder := json.NewDecoder(bytes.NewReader(lines)); decoder.More(); {
		var e event
		if err := decoder.Decode(&e); err != nil {
			return r, fmt.Errorf("the output of go test: %w", err)
		}
		events = append(events, e)
		seen[event{Action: e.Action, Test: e.Test}] = true
	}
	var output, complaints strings.Builder
	ran := false
	for _, e := range events {
		ran = ran || (e.Action == "run" && (test == "" || e.Test == test))
		output.WriteString(e.Output)
		if !seen[event{Action: "pass", Test: e.Test}] && !strings.HasPrefix(e.Output, "=== ") {
			complaints.WriteString(e.Output)
		}
	}
	r = result{failed: seen[event{Action: "fail"}], output: output.String(), complaints: complaints.String()}
	switch {
	case seen[event{Action: "build-fail"}]:
		r.problem = errNoBuild
	case !ran:
		r.problem = errNoTest
	case seen[event{Action: "skip", Test: test}]:
		r.problem = errSkipped
	case strings.Contains(r.output, "panic: test timed out after"), strings.Contains(r.output, "*** Test killed"):
		r.problem = errHangs
	}
	return r, nil
}

// explain adds both ends of the complaints to an error.
func (r result) explain(err error) error { return fmt.Errorf("%w\n%s", err, shorten(r.complaints)) }

// linesAbout returns the first line of the complaints that has a text. For "" it returns both their ends.
func (r result) linesAbout(text string) string {
	for line := range strings.Lines(r.complaints) {
		if text != "" && strings.Contains(line, text) {
			return strings.TrimSpace(line)
		}
	}
	return shorten(r.complaints)
}

// shorten drops the middle of a long output.
func shorten(output string) string {
	lines := strings.SplitAfter(output, "\n")
	if len(lines) <= 2*shownLines {
		return output
	}
	return strings.Join(lines[:shownLines], "") + "…\n" + strings.Join(lines[len(lines)-shownLines:], "")
}
