package bench

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urfave/cli/v2"
	"go.uber.org/goleak"

	"github.com/mirrormq/mirrormq/bench/report"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestMain(m *testing.M) {
	cli.HelpFlag = nil // Each command writes to this global, and tests run commands in parallel.
	goleak.VerifyTestMain(m)
}

func TestACountedRunSendsEachMessageOnceAndVerifiesIt(t *testing.T) {
	report := playInMemory(t, &memoryBroker{}, counted(10_001))
	if report.Total != 10_001 || report.Confirmed != 10_001 || report.Consumed != 10_001 {
		t.Errorf("total %d, confirmed %d, consumed %d, want 10001 each", report.Total, report.Confirmed, report.Consumed)
	}
	if len(report.Problems) > 0 || fault(report) != nil {
		t.Errorf("verification found %v, want no problems", report.Problems)
	}
	if report.Confirm.Count != 10_001 || report.EndToEnd.Count != 10_001 || report.Rate() <= 0 {
		t.Errorf("the report is %+v, want a rate and latencies for all messages", report)
	}
}

func TestATimedRunLeavesTheWarmUpOutOfTheMeasurement(t *testing.T) {
	s := throughput()
	s.WarmUp, s.Duration, s.Rate = 50*time.Millisecond, 100*time.Millisecond, 5000
	report := playInMemory(t, &memoryBroker{}, s)
	if report.Confirmed == 0 || report.Confirmed >= report.Total {
		t.Errorf("measured %d of %d messages, want some but not all", report.Confirmed, report.Total)
	}
	if report.Measured < s.Duration {
		t.Errorf("measured for %s, want at least %s", report.Measured, s.Duration)
	}
}

// A broker's stall must show in the latency of every message that was due during the stall.
func TestAnOpenLoopCountsLatencyFromWhenMessagesWereDue(t *testing.T) {
	stall := func(n int, body []byte) [][]byte {
		if n == 500 {
			<-time.After(100 * time.Millisecond)
		}
		return [][]byte{body}
	}
	s := counted(1000)
	s.Publishers, s.Consumers, s.Rate = 1, 1, 1000
	result := playInMemory(t, &memoryBroker{misbehave: stall}, s)
	if p75 := result.Confirm.Curve[slices.Index(report.Percentiles, 75)]; p75 > time.Millisecond {
		t.Errorf("p75 is %s, want at most 1ms; the stall must not delay the messages that were due after it", p75)
	}
	if p95 := result.Confirm.Curve[slices.Index(report.Percentiles, 95)]; p95 < 40*time.Millisecond {
		t.Errorf("p95 is %s, want at least 40ms for the messages that were due during the stall", p95)
	}
	if result.Measured < 990*time.Millisecond || result.Measured > 1100*time.Millisecond {
		t.Errorf("1000 messages at 1000 a second took %s, want about 1s", result.Measured)
	}
}

func TestConsumersFollowAckEvery(t *testing.T) {
	for every, calls := range map[int]int{1: 1000, 10: 100, 500: 2} {
		broker := &memoryBroker{}
		s := counted(1000)
		s.Consumers, s.AckEvery = 1, every
		playInMemory(t, broker, s)
		if got := broker.consumers[0].ackCalls; got != calls {
			t.Errorf("with AckEvery = %d, the consumer sent %d acks, want %d", every, got, calls)
		}
	}
}

func TestVerificationDetectsBrokerFaults(t *testing.T) {
	var kept [][]byte
	cases := []struct {
		name      string
		misbehave func(n int, body []byte) [][]byte
		want      string
	}{
		{"a loss", func(n int, body []byte) [][]byte {
			if n == 500 {
				return nil
			}
			return [][]byte{body}
		}, "1 messages lost"},
		{"a duplicate", func(n int, body []byte) [][]byte {
			if n == 500 {
				return [][]byte{body, body}
			}
			return [][]byte{body}
		}, "1 messages delivered more than once"},
		{"a flipped bit", func(n int, body []byte) [][]byte {
			if n == 500 {
				body[100] ^= 4
			}
			return [][]byte{body}
		}, "1 messages damaged"},
		{"two messages in the wrong order", func(n int, body []byte) [][]byte {
			if n == 500 {
				kept = [][]byte{body}
				return nil
			}
			if n == 501 {
				return append([][]byte{body}, kept...)
			}
			return [][]byte{body}
		}, "1 messages out of their publisher's order"},
		{"another run's message", func(n int, body []byte) [][]byte {
			if n == 500 {
				old := slices.Clone(body)
				stamp{sequence: 1, run: 7}.put(old)
				return [][]byte{body, old}
			}
			return [][]byte{body}
		}, "1 messages of another run"},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			s := counted(1000)
			s.Publishers, s.Consumers = 1, 1
			report := playInMemory(t, &memoryBroker{misbehave: c.misbehave}, s)
			testsupport.ExpectText(t, "the problems", strings.Join(report.Problems, "; "), c.want)
			if err := fault(report); !errors.Is(err, errVerification) {
				t.Errorf("got error %v, want ErrVerification", err)
			}
		})
	}
}

func TestDuplicateAcrossConsumersIsDetected(t *testing.T) {
	repeat := func(n int, body []byte) [][]byte {
		if n == 500 {
			return [][]byte{body, body}
		}
		return [][]byte{body}
	}
	report := playInMemory(t, &memoryBroker{misbehave: repeat}, counted(1000))
	if want := []string{"1 messages delivered more than once"}; !slices.Equal(report.Problems, want) {
		t.Errorf("the problems are %q, want %q", report.Problems, want)
	}
}

func TestNacksFailVerification(t *testing.T) {
	broker := &memoryBroker{nack: func(n int) bool { return n == 3 }}
	s := counted(10)
	s.Publishers = 1
	report := playInMemory(t, broker, s)
	if report.Nacked != 1 || !strings.Contains(report.Problems[0], "1 messages nacked") {
		t.Errorf("the report has %d nacks and the problems %q, want one nack that is listed as a problem", report.Nacked, report.Problems)
	}
}

func TestInvalidScenariosAreRefused(t *testing.T) {
	change := map[string]func(*Scenario){
		"no publishers":              func(s *Scenario) { s.Publishers = 0 },
		"body too small for a stamp": func(s *Scenario) { s.Sizes = fixed(MinimumSize - 1) },
		"AckEvery above Prefetch":    func(s *Scenario) { s.AckEvery = s.Prefetch + 1 },
		"prefetch above 65535":       func(s *Scenario) { s.Prefetch = 65536 },
		"a queue without consumer":   func(s *Scenario) { s.Queues, s.Publishers = 3, 3 },
		"no duration or count":       func(s *Scenario) { s.Duration = 0 },
	}
	for name, change := range change {
		s := throughput()
		change(&s)
		if _, err := newRun(s); err == nil {
			t.Errorf("%s: accepted, want an error", name)
		}
	}
}
