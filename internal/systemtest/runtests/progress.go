package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
)

// event is a line of `go test -json`. `go doc test2json` explains it.
type event struct {
	Action  string
	Package string
	Test    string // empty for the package itself
	Elapsed float64
	Output  string
}

// counts holds numbers of tests. A subtest counts as a test.
type counts struct{ passed, failed, skipped int }

func (c counts) String() string {
	return fmt.Sprintf("%d passed, %d failed, %d skipped", c.passed, c.failed, c.skipped)
}

// running is a package whose tests have begun.
type running struct {
	counts
	open     map[string][]string // the output of each test that has not ended; "" holds the package's own
	failures []string            // the output of the tests that have failed
}

// progress turns the events of `go test -json` into a line for each package. Of the tests' output, it
// prints only that of failed tests, and of tests that never ended.
type progress struct {
	out      io.Writer
	began    time.Time
	printed  time.Time // when the last line was printed
	packages int
	ended    int
	running  map[string]*running
	total    counts
	failed   []string       // packages
	reasons  map[string]int // the number of skips for each reason
}

func newProgress(out io.Writer, packages int) *progress {
	now := time.Now()
	return &progress{out: out, began: now, printed: now, packages: packages, running: map[string]*running{}, reasons: map[string]int{}}
}

func (p *progress) printf(format string, args ...any) {
	fmt.Fprintf(p.out, format, args...)
	p.printed = time.Now()
}

// follow reads the events to their end. After each silence, it says which packages are running.
func (p *progress) follow(events io.Reader, silence time.Duration) {
	lines := make(chan []byte)
	go func() {
		defer close(lines)
		for reader := bufio.NewReader(events); ; {
			line, err := reader.ReadBytes('\n')
			lines <- line
			if err != nil {
				return
			}
		}
	}()
	for {
		select {
		case line, more := <-lines:
			if !more {
				return
			}
			p.take(line)
		case <-time.After(silence - time.Since(p.printed)):
			p.sayWhatRuns()
		}
	}
}

func (p *progress) sayWhatRuns() {
	what := "compiling"
	if len(p.running) > 0 {
		what = "running " + strings.Join(slices.Sorted(maps.Keys(p.running)), ", ")
	}
	p.printf("...     %d of %d packages have ended after %.0f s; %s\n", p.ended, p.packages, time.Since(p.began).Seconds(), what)
}

func (p *progress) take(line []byte) {
	var e event
	if err := json.Unmarshal(line, &e); err != nil {
		p.printf("%s", line)
		return
	}
	if e.Package == "" { // The compiler's errors belong to no test program.
		p.printf("%s", e.Output)
		return
	}
	name := strings.TrimPrefix(e.Package, module)
	r := p.running[name]
	if r == nil {
		r = &running{open: map[string][]string{}}
		p.running[name] = r
	}
	switch e.Action {
	case "output":
		if !strings.HasPrefix(e.Output, "=== ") { // Only -v would print when a test starts or pauses.
			r.open[e.Test] = append(r.open[e.Test], e.Output)
		}
	case "pass", "fail", "skip":
		if e.Test == "" {
			p.endPackage(name, r, e)
		} else {
			p.endTest(r, e)
		}
	}
}

func (p *progress) endTest(r *running, e event) {
	output := r.open[e.Test]
	delete(r.open, e.Test)
	switch e.Action {
	case "pass":
		r.passed++
	case "fail":
		r.failed++
		r.failures = append(r.failures, output...)
	case "skip":
		r.skipped++
		p.reasons[reasonOfSkip(output)]++
	}
}

var logged = regexp.MustCompile(`^\s+\S+\.go:\d+: (?:skipped: )?(.*)`)

// reasonOfSkip returns the last thing that a test has logged.
func reasonOfSkip(output []string) string {
	for _, line := range slices.Backward(output) {
		if match := logged.FindStringSubmatch(line); match != nil {
			return match[1]
		}
	}
	return "the test gives no reason"
}

func (p *progress) endPackage(name string, r *running, e event) {
	delete(p.running, name)
	p.ended++
	p.total = counts{p.total.passed + r.passed, p.total.failed + r.failed, p.total.skipped + r.skipped}
	result := "ok"
	switch {
	case e.Action == "fail":
		result = "FAIL"
		p.failed = append(p.failed, name)
		p.printf("%s", strings.Join(r.failures, ""))
		// A crash or a timeout leaves tests open. The package's own output has the name "", and comes last.
		for _, test := range slices.Backward(slices.Sorted(maps.Keys(r.open))) {
			p.printf("%s", strings.Join(r.open[test], ""))
		}
	case r.passed == 0:
		result = "skipped"
	}
	p.printf("%-7s %s (%v; %.1f s)\n", result, name, r.counts, e.Elapsed)
}

// summarize prints the reasons of the skips, and the counts. It fails unless every package has ended
// without a failure, and a test has passed.
func (p *progress) summarize() error {
	if len(p.reasons) > 0 {
		p.printf("\nSkipped:\n")
	}
	for _, reason := range slices.Sorted(maps.Keys(p.reasons)) {
		p.printf("%6d  %s\n", p.reasons[reason], reason)
	}
	p.printf("\ntests: %v, in %d packages and %.0f s\n", p.total, p.ended, time.Since(p.began).Seconds())
	switch {
	case len(p.failed) > 0:
		return errors.New(strings.Join(p.failed, ", "))
	case p.ended != p.packages:
		return fmt.Errorf("only %d of %d packages have ended", p.ended, p.packages)
	case p.total.passed == 0:
		return errors.New("no test has run")
	}
	return nil
}
