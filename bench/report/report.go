// Package report holds the load generator's results, compares runs on several brokers, and prints
// them as text, JSON or a page with charts.
package report

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/mirrormq/mirrormq/bench/procstat"
	"github.com/mirrormq/mirrormq/internal/base"
)

// Latency summarizes a distribution of latencies.
type Latency struct {
	Count         int64
	P50, P99, Max time.Duration
	// Curve holds the latency at each point of Percentiles, in the same order. It is nil if there
	// were no samples.
	Curve []time.Duration
}

// Percentiles lists the points of Latency.Curve.
var Percentiles = []float64{0, 10, 25, 50, 75, 90, 95, 99, 99.5, 99.9, 99.99, 100}

// Summarize returns the summary of a histogram whose values are in microseconds.
func Summarize(h *hdrhistogram.Histogram) Latency {
	at := func(q float64) time.Duration { return time.Duration(h.ValueAtQuantile(q)) * time.Microsecond }
	l := Latency{
		Count: h.TotalCount(), P50: at(50), P99: at(99),
		Max: time.Duration(h.Max()) * time.Microsecond,
	}
	for _, q := range Percentiles {
		if l.Count > 0 {
			l.Curve = append(l.Curve, at(q))
		}
	}
	return l
}

func (l Latency) String() string {
	if l.Count == 0 {
		return "none"
	}
	return fmt.Sprintf("p50 %s  p99 %s  max %s", milliseconds(l.P50), milliseconds(l.P99), milliseconds(l.Max))
}

// Report holds the results of one run.
type Report struct {
	// Broker and Scenario identify the run.
	Broker, Scenario string
	Setup
	// Measured is the length of the measurement. Confirmed and Consumed count the messages during it.
	// FanOut says how often each message should be consumed.
	Measured            time.Duration
	Confirmed, Consumed uint64
	FanOut              int
	// Filled is how long it took to publish a backlog, and Drained is how long it took to consume it.
	// Both are zero if the run published and consumed at the same time.
	Filled, Drained time.Duration
	// FloodRate is the rate of a second load that ran meanwhile, in messages per second, or 0.
	FloodRate float64 `json:",omitempty"`
	// Confirm is the time from a publish to its confirm. EndToEnd is the time to its delivery.
	Confirm, EndToEnd Latency
	// BrokerCPU is the CPU time of the broker's processes during the measurement, or 0 if no pid is
	// known. LoadCPU is the load generator's CPU time.
	BrokerCPU, LoadCPU time.Duration
	// Switches counts how often the broker's threads went to sleep during the measurement, or is 0 if
	// no pid is known.
	Switches int64
	// RSS is the broker's memory at the end of the measurement, in bytes. PeakRSS is its peak since
	// the broker started.
	RSS, PeakRSS int64
	// RestedRSS is the brokers' memory after some time without clients, or 0 if not measured.
	RestedRSS int64
	// RestedAnonymous is RestedRSS without the pages of the program and of other files.
	RestedAnonymous int64
	// These fields are set only in idle scenarios. Connections and Queues count the unused connections
	// and queues. The field Alone is the brokers' resource use without those connections and queues. The
	// field Connected is the use with them.
	Connections, Queues int
	Alone, Connected    Idle
	// Patterns is set only in the scenarios with rows of their own, which leave the other figures unknown.
	Patterns []Pattern `json:",omitempty"`
	// Written counts the bytes that the brokers wrote to disk, and Fsyncs counts their fsyncs; -1
	// means unknown.
	Written, Fsyncs int64
	// Flushes counts the flushes of the brokers' disk, also those that other programs asked for. Packets counts
	// the TCP segments with data between the brokers. Only --no-worse measures them; 0 means unknown.
	Flushes, Packets int64 `json:",omitempty"`
	// Allocations is the number of the brokers' heap allocations; -1 means unknown.
	Allocations int64
	// KilledAt is when a broker was killed. ConfirmGap and DeliveryGap are the longest times without
	// a confirm and without a delivery after that. All are zero if no broker was killed.
	KilledAt, ConfirmGap, DeliveryGap time.Duration
	// Stalled is set if no message that was sent after the kill had a confirm when the measurement ended.
	Stalled bool `json:",omitempty"`
	// Pause is the longest time without a confirm. It is 0 for a backlog.
	Pause time.Duration
	// Reconnects counts the connections that clients lost and replaced.
	Reconnects uint64
	// LeaderMoved is set if the run has placed its clients by the queue's leader, and another broker led at the end.
	LeaderMoved bool `json:",omitempty"`
	// Course holds samples of the rates, in time order.
	Course []Moment
	// Total counts all messages sent, including those of the warm-up. The counts of nacked and
	// redelivered messages also include the warm-up.
	Total, Nacked, Redelivered uint64
	// Unconfirmed counts the messages without an answer, because their connection was lost or the run ended. Lost counts
	// the confirmed messages that never arrived, once for each queue.
	Unconfirmed, Lost uint64
	// Problems describes each verification failure.
	Problems []string
}

// Moment is a sample of the rates, in messages per second. Its time is the end of the sampled
// interval, relative to the start of the measurement.
type Moment struct {
	At                  time.Duration
	Confirmed, Consumed float64
}

// Rate returns the throughput in messages per second: the mean of the confirm and consume rates, or
// the confirm rate if nothing was consumed. For a backlog it returns the drain rate.
func (r Report) Rate() float64 {
	if r.Drained > 0 {
		return float64(r.Consumed) / r.Drained.Seconds()
	}
	if r.Measured <= 0 {
		return 0
	}
	return r.through() / r.Measured.Seconds()
}

func (r Report) through() float64 {
	if r.Consumed == 0 {
		return float64(r.Confirmed)
	}
	return (float64(r.Confirmed) + float64(r.Consumed)/float64(max(r.FanOut, 1))) / 2
}

// CPUPerMessage returns the broker's CPU time per message, from publish to ack.
func (r Report) CPUPerMessage() time.Duration { return perMessage(r.BrokerCPU, r.through()) }

// switchesPerMessage returns the voluntary thread switches of all brokers per message; negative if
// unknown.
func (r Report) switchesPerMessage() float64 {
	return positiveOrUnknown(eachMessage(r.Switches, r.through()))
}

func perMessage(cpu time.Duration, messages float64) time.Duration {
	if messages == 0 {
		return 0
	}
	return time.Duration(float64(cpu) / messages)
}

// FillRate returns how fast a backlog was published, in messages per second. It returns 0 if the
// run had no backlog.
func (r Report) FillRate() float64 {
	if r.Filled <= 0 {
		return 0
	}
	return float64(r.Confirmed) / r.Filled.Seconds()
}

// writtenPerMessage returns the bytes that all brokers wrote per message; negative if unknown.
func (r Report) writtenPerMessage() float64 { return eachMessage(r.Written, r.through()) }

// fsyncsPerMessage returns the fsyncs of all brokers per message; negative if unknown.
func (r Report) fsyncsPerMessage() float64 { return eachMessage(r.Fsyncs, r.through()) }

// allocationsPerMessage returns the allocations of all brokers per message; negative if unknown.
func (r Report) allocationsPerMessage() float64 { return eachMessage(r.Allocations, r.through()) }

func eachMessage(n int64, messages float64) float64 {
	if n < 0 || messages == 0 {
		return -1
	}
	return float64(n) / messages
}

func known(format string, value float64) string {
	if value < 0 {
		return "-"
	}
	return fmt.Sprintf(format, value)
}

// Write prints the report as human-readable text.
func (r Report) Write(w io.Writer) error {
	if r.Connections > 0 {
		_, err := io.WriteString(w, r.idleText())
		return err
	}
	if len(r.Patterns) > 0 {
		_, err := io.WriteString(w, r.patternText())
		return err
	}
	seconds := r.Measured.Seconds()
	var b strings.Builder
	fmt.Fprintf(&b, "%s (%d): %s over %.1f s\n", r.Broker, max(r.Brokers, 1), r.Scenario, seconds)
	fmt.Fprintf(&b, "  measured     %s\n", r.Describe())
	fmt.Fprintf(&b, "  throughput   %.0f msgs/s (confirmed %.0f/s, consumed %.0f/s)\n",
		r.Rate(), float64(r.Confirmed)/seconds, float64(r.Consumed)/seconds)
	fmt.Fprintf(&b, "  confirm      %s\n", r.Confirm)
	fmt.Fprintf(&b, "  end to end   %s\n", r.EndToEnd)
	if r.PeakRSS > 0 {
		fmt.Fprintf(&b, "  broker       %.1f µs CPU per message, %.0f%% of a core; RSS %s, peak %s\n",
			microseconds(r.CPUPerMessage()), 100*r.BrokerCPU.Seconds()/seconds, procstat.MiB(r.RSS), procstat.MiB(r.PeakRSS))
		fmt.Fprintf(&b, "  threads      %s switches per message\n", known("%.2f", r.switchesPerMessage()))
		fmt.Fprintf(&b, "  disk         %s bytes written per message, %s fsyncs per message\n",
			known("%.0f", r.writtenPerMessage()), known("%.4f", r.fsyncsPerMessage()))
		fmt.Fprintf(&b, "  heap         %s allocations per message\n", known("%.2f", r.allocationsPerMessage()))
	}
	if r.RestedRSS > 0 {
		fmt.Fprintf(&b, "  at rest      RSS %s\n", procstat.MiB(r.RestedRSS))
	}
	if r.FloodRate > 0 {
		fmt.Fprintf(&b, "  flood        %.0f msgs/s through another queue\n", r.FloodRate)
	}
	if r.Drained > 0 {
		fmt.Fprintf(&b, "  backlog      filled at %.0f msgs/s, drained at %.0f msgs/s\n", r.FillRate(), r.Rate())
	}
	if r.KilledAt > 0 {
		fmt.Fprintf(&b, "  failover     killed at %.1f s; longest without a confirm %s, without a delivery %s\n",
			r.KilledAt.Seconds(), milliseconds(r.ConfirmGap), milliseconds(r.DeliveryGap))
	}
	if r.Stalled {
		b.WriteString("               the confirms had not resumed when the run ended\n")
	}
	if r.KilledAt == 0 && r.Pause > 0 {
		fmt.Fprintf(&b, "  pause        %s\n", r.pauseText())
	}
	if r.LoadCPU > 0 {
		fmt.Fprintf(&b, "  load         %.1f µs CPU per message, %.0f%% of a core\n",
			microseconds(perMessage(r.LoadCPU, r.through())), 100*r.LoadCPU.Seconds()/seconds)
	}
	fmt.Fprintf(&b, "  verified     %s\n", r.verdict())
	_, err := io.WriteString(w, b.String())
	return err
}

func (r Report) pauseText() string {
	text := "longest without a confirm " + milliseconds(r.Pause)
	if r.Reconnects > 0 {
		text += fmt.Sprintf("; %s lost and replaced", base.Plural(r.Reconnects, "connection"))
	}
	return text
}

func (r Report) verdict() string {
	switch {
	case len(r.Problems) > 0:
		return "WRONG: " + strings.Join(r.Problems, "; ")
	case r.Reconnects > 0 || r.Unconfirmed > 0:
		return fmt.Sprintf("%d confirmed messages, none lost, intact; %d unconfirmed, %d redelivered", r.Total-r.Unconfirmed, r.Unconfirmed, r.Redelivered)
	}
	return fmt.Sprintf("%d messages, once each, in order, intact", r.Total)
}

func milliseconds(d time.Duration) string { return fmt.Sprintf("%.2f ms", microseconds(d)/1000) }

func microseconds(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }
