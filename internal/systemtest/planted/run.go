package planted

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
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

// runner plants bugs. Several goroutines may try bugs at once: each trial is a process of its own.
type runner struct {
	root     string          // the absolute path of the module
	scratch  string          // a folder for the changed copies and the test programs
	shared   build           // the build with all bugs that have a switch, and none of them on
	switched map[string]bool // their names
	limit    time.Duration
	programs memo[string] // the paths of the test programs, by build and package
	clean    memo[result] // the runs without a bug, by their arguments; several bugs can share a test
}

// memo computes the value of each key once. Later callers wait for the first one.
type memo[V any] struct{ values sync.Map }

func (m *memo[V]) get(key string, compute func() (V, error)) (V, error) {
	once, _ := m.values.LoadOrStore(key, sync.OnceValues(compute))
	return once.(func() (V, error))()
}

// result is what one run of a test program has shown.
type result struct {
	problem error // errNoTest, errSkipped or errHangs; nil if the test has passed or failed
	failed  bool
	output  string
	// complaints is the output without that of the tests that have passed.
	complaints string
}

// event is a line of `go tool test2json`.
type event struct{ Action, Test, Output string }

// build is a way to compile the tests.
type build struct {
	name  string            // differs for different files
	files map[string]string // the changed files, by their paths from the root
	bug   string            // the bug to switch on, or ""
}

// newRunner returns a runner that compiles these bugs together. It can try other bugs too.
func newRunner(root, scratch string, limit time.Duration, bugs []bug) *runner {
	files, switched := switchAll(root, bugs)
	return &runner{root: root, scratch: scratch, limit: limit, shared: build{name: "shared", files: files}, switched: switched}
}

// prepare compiles the programs that a bug's trial needs.
func (r *runner) prepare(ctx context.Context, b bug) error {
	with, err := r.plant(b)
	if err != nil {
		return err
	}
	if _, err := r.compile(ctx, b.catcher.pkg, r.shared); err != nil {
		return err
	}
	_, err = r.compile(ctx, b.catcher.pkg, with)
	return err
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
		with := r.shared
		with.bug = b.name
		return with, nil
	}
	text, err := b.apply(r.root)
	name := fmt.Sprintf("%x", sha256.Sum256([]byte(b.file+text)))
	return build{name: name, files: map[string]string{b.file: text}}, err
}

// compile returns the path of a package's test program. It turns vet off, which would refuse some bugs,
// such as unreachable code.
func (r *runner) compile(ctx context.Context, pkg string, b build) (string, error) {
	return r.programs.get(b.name+" "+pkg, func() (string, error) {
		folder, err := os.MkdirTemp(r.scratch, "")
		if err != nil {
			return "", err
		}
		overlay, err := r.writeOverlay(folder, b.files)
		if err != nil {
			return "", err
		}
		program := filepath.Join(folder, "test.exe") // Windows needs the ending.
		command := exec.CommandContext(ctx, "go", "test", "-c", "-vet=off", "-overlay="+overlay, "-o="+program, "./"+pkg)
		command.Dir = r.root
		if output, err := command.CombinedOutput(); err != nil {
			return "", fmt.Errorf("%w: %w\n%s", errNoBuild, err, shorten(string(output)))
		}
		return program, nil
	})
}

// writeOverlay writes changed files into a folder, and returns the path of the argument for Go's flag -overlay.
func (r *runner) writeOverlay(folder string, files map[string]string) (string, error) {
	copies := make(map[string]string)
	for path, text := range files {
		changed := filepath.Join(folder, fmt.Sprintf("%d.go", len(copies)))
		if err := os.WriteFile(changed, []byte(text), 0o600); err != nil {
			return "", err
		}
		copies[filepath.Join(r.root, path)] = changed
	}
	list, err := json.Marshal(map[string]map[string]string{"Replace": copies})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(folder, "overlay.json")
	return overlay, os.WriteFile(overlay, list, 0o600)
}

// checkClean checks that a test passes with all bugs off. The text of its failure must not appear
// then, because that text would not tell one failure from another.
func (r *runner) checkClean(ctx context.Context, c catcher) error {
	clean, err := r.clean.get(c.String(), func() (result, error) { return r.run(ctx, c, r.shared) })
	if err != nil {
		return err
	}
	switch {
	case clean.problem != nil:
		return clean.explain(clean.problem)
	case clean.failed, c.failure != "" && strings.Contains(clean.output, c.failure):
		return clean.explain(errFailsAnyway)
	}
	return nil
}

// String returns the command that runs the test by hand.
func (c catcher) String() string {
	return "go test ./" + c.pkg + " " + strings.Join(c.arguments(), " ")
}

// arguments returns the arguments of the test program that select the test.
func (c catcher) arguments() (arguments []string) {
	if c.test != "" {
		pattern := strings.ReplaceAll(regexp.QuoteMeta(c.test), "/", "$/^")
		arguments = append(arguments, "-test.run=^"+pattern+"$")
	}
	for _, word := range c.flags {
		// Only the go command knows the short names of package testing's flags, such as -short.
		setting, isFlag := strings.CutPrefix(word, "-")
		name, _, _ := strings.Cut(setting, "=")
		if isFlag && flag.Lookup("test."+name) != nil {
			word = "-test." + setting
		}
		arguments = append(arguments, word)
	}
	return arguments
}

// run runs a test. It starts the test's program without `go test`, which would first examine all packages again.
func (r *runner) run(ctx context.Context, c catcher, b build) (result, error) {
	program, err := r.compile(ctx, c.pkg, b)
	if err != nil {
		return result{}, err
	}
	arguments := []string{"tool", "test2json", program, "-test.v=test2json", "-test.paniconexit0", "-test.timeout=" + r.limit.String()}
	command := exec.CommandContext(ctx, "go", append(arguments, c.arguments()...)...)
	command.Dir = filepath.Join(r.root, c.pkg)
	command.Env = append(command.Environ(), "MIRRORMQ_SETUP_TIMEOUTS=") // .ci/recheck can't repeat a test of another package.
	command.Env = append(command.Env, switchVariable+"="+b.bug)
	var complaints bytes.Buffer
	command.Stderr = &complaints
	events, err := command.Output()
	if len(events) == 0 {
		return result{}, fmt.Errorf("%s: %w\n%s", command, err, &complaints)
	}
	return readResult(events, c.test)
}

// readResult reads the output of `go tool test2json`.
func readResult(lines []byte, test string) (r result, err error) {
	var events []event
	seen := make(map[event]bool) // by action and test; the test "" is the package
	for decoder := json.NewDecoder(bytes.NewReader(lines)); decoder.More(); {
		var e event
		if err := decoder.Decode(&e); err != nil {
			return r, fmt.Errorf("the output of test2json: %w", err)
		}
		events = append(events, e)
		seen[event{Action: e.Action, Test: e.Test}] = true
	}
	var output, complaints strings.Builder
	var ran, failed bool
	for _, e := range events {
		ran = ran || (e.Action == "run" && (test == "" || e.Test == test))
		failed = failed || e.Action == "fail"
		output.WriteString(e.Output)
		if !seen[event{Action: "pass", Test: e.Test}] && !strings.HasPrefix(e.Output, "=== ") {
			complaints.WriteString(e.Output)
		}
	}
	r = result{failed: failed, output: output.String(), complaints: complaints.String()}
	switch {
	case !ran:
		r.problem = errNoTest
	case seen[event{Action: "skip", Test: test}]:
		r.problem = errSkipped
	case strings.Contains(r.output, "panic: test timed out after"):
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
