package broker

import (
	"testing/synctest"
	"time"
	_ "unsafe" // for linkname
)

// simProcessor pins the driver, which is the goroutine that runs the events, to its processor.
// Otherwise the runtime would preempt the driver after 10 ms of real time. On a busy machine, that
// can happen in the middle of any event. A goroutine woken by the event would then run early, and
// the simulation would not be reproducible. Other goroutines run only while the driver sleeps until
// the next event.
//
// A goroutine that holds the processor must not block or make system calls, because the runtime
// panics if such a call takes long. So the goroutine's output is buffered until it releases the
// processor.
type simProcessor struct {
	held    int
	printed []func()
}

//go:linkname pinProcessor runtime.procPin
func pinProcessor() int

//go:linkname unpinProcessor runtime.procUnpin
func unpinProcessor()

// hold pins the processor until the matching release. Calls may nest.
func (t *simProcessor) hold() {
	pinProcessor()
	t.held++
}

func (t *simProcessor) release() {
	if t.held == 0 {
		return // The run has failed.
	}
	t.held--
	unpinProcessor()
	t.print()
}

// end undoes all calls of hold. It is called when the run fails or is over.
func (t *simProcessor) end() {
	for t.held > 0 {
		t.release()
	}
}

// without releases the processor while the driver calls f, which may block. Then it waits until all other
// goroutines block. One whose timer fires together with the driver's could otherwise be preempted with a
// mutex that the driver needs.
func (t *simProcessor) without(f func()) {
	held := t.held
	t.end()
	f()
	synctest.Wait()
	for range held {
		t.hold()
	}
}

// print flushes the buffered output.
func (t *simProcessor) print() {
	for t.held == 0 && len(t.printed) > 0 {
		print := t.printed[0]
		t.printed = t.printed[1:]
		print()
	}
}

// printf prints as soon as the processor is released.
func (s *simulation) printf(format string, args ...any) {
	s.processor.printed = append(s.processor.printed, func() { s.t.Logf(format, args...) })
	s.processor.print()
}

// pass advances virtual time, and lets other goroutines run meanwhile.
func (s *simulation) pass(d time.Duration) {
	if d > 0 {
		s.processor.without(func() { pass(d) })
	}
}
