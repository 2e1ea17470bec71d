package report

import (
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/bench/procstat"
)

// Idle is the resource use of idle brokers. The zero value means that the use is unknown.
type Idle struct {
	// Measured is the length of the measurement, and CPU is the CPU time used during it.
	Measured, CPU time.Duration
	// Switches counts how often the brokers' threads went to sleep during the measurement.
	Switches int64
	// RSS is the memory at the end of the measurement, in bytes.
	RSS int64
	// Anonymous is RSS without the pages of the program and of other files.
	Anonymous int64
}

// Percent returns the CPU time as a percentage of one core, or a negative number if unknown.
func (i Idle) Percent() float64 {
	if i.Measured <= 0 {
		return -1
	}
	return 100 * i.CPU.Seconds() / i.Measured.Seconds()
}

// switchRate returns the thread switches per second, or a negative number if unknown.
func (i Idle) switchRate() float64 {
	if i.Measured <= 0 {
		return -1
	}
	return positiveOrUnknown(float64(i.Switches) / i.Measured.Seconds())
}

// MiB returns the memory in MiB, or a negative number if unknown.
func (i Idle) MiB() float64 { return mebibytes(i.RSS) }

func mebibytes(bytes int64) float64 { return positiveOrUnknown(float64(bytes) / (1 << 20)) }

func (i Idle) String() string {
	if i.Measured <= 0 {
		return "not known"
	}
	return fmt.Sprintf("%.2f%% of a core over %.1f s; RSS %s", i.Percent(), i.Measured.Seconds(), procstat.MiB(i.RSS))
}

// idleText formats the report of an idle scenario for Write.
func (r Report) idleText() string {
	return fmt.Sprintf("%s (%d): %s\n  measured     %s\n  no client    %s\n  %d idle connections, %d queues\n               %s\n",
		r.Broker, max(r.Brokers, 1), r.Scenario, r.Describe(), r.Alone, r.Connections, r.Queues, r.Connected)
}
