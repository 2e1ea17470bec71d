package stage

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// mostFailures bounds the failures that a history keeps. Later ones mostly follow from the first.
const mostFailures = 5

// History records what happens in a run. A seed repeats only roughly, so the history of a failed run is
// the only evidence. Any bubble may use it.
type History struct {
	now func() time.Duration

	mu       sync.Mutex
	lines    []line
	failures []string
	subject  string // of the first failure
	failedAt int    // the number of lines up to that failure
}

type line struct {
	at    time.Duration
	text  string
	major bool
}

// Tell adds a line about a client or a message.
func (h *History) Tell(format string, args ...any) { h.add(false, format, args...) }

// Note adds a line that matters to every failure, such as a fault.
func (h *History) Note(format string, args ...any) { h.add(true, format, args...) }

func (h *History) add(major bool, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lines = append(h.lines, line{h.now(), text, major})
}

// Fail records a failure. Its subject is the name of a message or an actor, or "".
func (h *History) Fail(subject, complaint string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.failures) == mostFailures {
		return
	}
	if len(h.failures) == 0 {
		h.subject = subject
		h.failedAt = len(h.lines) + 1
	}
	h.failures = append(h.failures, complaint)
	h.lines = append(h.lines, line{h.now(), "FAILURE: " + complaint, true})
}

// Failures returns the first failures.
func (h *History) Failures() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.failures)
}

// String returns all lines.
func (h *History) String() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return format(h.lines)
}

// Excerpt returns the major lines up to the first failure, and the last lines about its subject.
func (h *History) Excerpt() string {
	const mostAboutSubject = 30
	h.mu.Lock()
	defer h.mu.Unlock()
	var chosen []line
	about := 0
	for _, l := range slices.Backward(h.lines[:h.failedAt]) {
		switch {
		case l.major:
			chosen = append(chosen, l)
		case about < mostAboutSubject && slices.Contains(strings.Fields(l.text), h.subject):
			chosen = append(chosen, l)
			about++
		}
	}
	slices.Reverse(chosen)
	return format(chosen)
}

func format(lines []line) string {
	var b strings.Builder
	for _, l := range lines {
		fmt.Fprintf(&b, "%9.4f %s\n", l.at.Seconds(), l.text)
	}
	return b.String()
}
