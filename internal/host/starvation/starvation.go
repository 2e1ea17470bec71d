// Package starvation tells a process that gets too little CPU time from one that is idle. Both use
// little, but the threads of a starved process wait for a processor. Only Linux reports that wait,
// so on other systems no process counts as starved.
package starvation

import (
	"fmt"
	"os"
	"path/filepath"
	"time"
)

const (
	// sampleEvery is how often the run-queue delay (the time that threads wait for a processor) is
	// read. Reading it opens one file per thread, which is too costly to do in every call of Look.
	// However, Look reads the delay at once if the call itself is overdue by at least lateLook.
	sampleEvery = 5 * time.Second
	lateLook    = 25 * time.Millisecond
	// A process is starved if its threads' total run-queue delay exceeds both starvedShare × the
	// elapsed time and starvedRatio × their run time. Because of the second condition, brokers and
	// clients that merely share a small machine do not count as starved: they wait about as long as
	// they run.
	starvedShare = 0.25
	starvedRatio = 4
	// starvedFor is how long a process keeps counting as starved after a sample that shows starvation.
	// The period is long because a busy machine has quiet moments.
	starvedFor = 30 * time.Second
)

// ownThreads is the directory in which Linux describes the threads of this process.
const ownThreads = "/proc/self/task"

// A schedule records how long a process's threads have run, and how long they have waited for a
// processor.
type schedule struct{ ran, waited time.Duration }

// readSchedule sums the schedstat files of all threads. It returns false if the system has none.
func readSchedule(threads string) (sum schedule, ok bool) {
	entries, _ := os.ReadDir(threads)
	for _, thread := range entries {
		text, err := os.ReadFile(filepath.Join(threads, thread.Name(), "schedstat"))
		if err != nil {
			continue // The thread has ended.
		}
		var ran, waited time.Duration
		if _, err := fmt.Sscan(string(text), &ran, &waited); err == nil {
			sum, ok = schedule{sum.ran + ran, sum.waited + waited}, true
		}
	}
	return sum, ok
}

// Detector distinguishes a process that is starved of CPU time from an idle process.
type Detector struct {
	threads   string // the directory for readSchedule
	last      schedule
	sampledAt time.Time
	until     time.Time // the process counts as starved until this time
}

// New returns a Detector that watches this process. A Detector is not safe for
// concurrent use.
func New() *Detector { return &Detector{threads: ownThreads} }

// Watch returns a function that reports whether this process has been starved since the call of Watch.
func Watch() func() bool {
	s := New()
	s.sample(time.Now())
	return func() bool {
		now := time.Now()
		s.sample(now)
		return now.Before(s.until)
	}
}

// Look reports whether the process counts as starved. The parameter late says how overdue this call is.
func (s *Detector) Look(now time.Time, late time.Duration) bool {
	if (late >= lateLook && !now.Before(s.until)) || now.Sub(s.sampledAt) >= sampleEvery {
		s.sample(now)
	}
	return now.Before(s.until)
}

// sample reads the threads' run and wait times, and compares them with the previous sample.
func (s *Detector) sample(now time.Time) {
	total, ok := readSchedule(s.threads)
	if !ok {
		return
	}
	ran, waited := total.ran-s.last.ran, total.waited-s.last.waited
	if waited > starvedRatio*ran && float64(waited) > starvedShare*float64(now.Sub(s.sampledAt)) {
		s.until = now.Add(starvedFor)
	}
	s.last, s.sampledAt = total, now
}
