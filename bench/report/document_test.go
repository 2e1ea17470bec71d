package report

import (
	"encoding/json"
	"encoding/xml"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// failover returns a document of one scenario, two brokers and two rounds.
func failover(t *testing.T) Document {
	t.Helper()
	one := func(broker string, factor uint64) Report {
		h := hdrhistogram.New(1, 1e9, 3)
		for i := range int64(1000) {
			testsupport.Must(t, h.RecordValue(int64(factor)*(100+i)))
		}
		r := Report{
			Broker: broker, Scenario: "failover", Setup: Setup{Brokers: 3, Copies: 3, AckQuorum: "all", Client: "lean"}, FanOut: 1, Measured: 10 * time.Second,
			Confirmed: 9000 / factor, Consumed: 9000 / factor, BrokerCPU: time.Second, PeakRSS: 100 << 20, Written: -1, Fsyncs: 450,
			KilledAt: 5 * time.Second, ConfirmGap: time.Duration(factor) * 50 * time.Millisecond,
			Confirm: Summarize(h), EndToEnd: Summarize(h),
		}
		for i := range 100 {
			r.Course = append(r.Course, Moment{At: time.Duration(i) * 100 * time.Millisecond, Confirmed: 900 / float64(factor)})
		}
		return r
	}
	theirs := one("<theirs>", 3)
	theirs.Problems = []string{"7 messages lost"}
	return Document{
		When: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), Commit: "abc", Machine: Machine{Cores: 2},
		Comparisons: []Comparison{{
			Scenario: "failover", What: "a leader is killed",
			Reports: [][]Report{{one("ours", 1), one("ours", 2)}, {theirs, one("<theirs>", 4)}},
		}},
	}
}

func TestADocumentReadsBackFromJSON(t *testing.T) {
	var text strings.Builder
	want := failover(t)
	testsupport.Must(t, want.WriteJSON(&text))
	var got Document
	testsupport.Must(t, json.Unmarshal([]byte(text.String()), &got))
	if a, b := got.Comparisons[0].Reports[1][0], want.Comparisons[0].Reports[1][0]; a.ConfirmGap != b.ConfirmGap || a.Confirm.P99 != b.Confirm.P99 {
		t.Errorf("the report read back is %+v, want %+v", a, b)
	}
}

func TestAHistoryIsOneLineOfMediansAndRatios(t *testing.T) {
	var text strings.Builder
	testsupport.Must(t, failover(t).History().Append(&text))
	if strings.Count(text.String(), "\n") != 1 {
		t.Errorf("the history is not exactly one line: %s", text.String())
	}
	var got History
	testsupport.Must(t, json.Unmarshal([]byte(text.String()), &got))
	// Our rates in the two rounds are 900 and 450 messages/s. The peer's are 300 and 225.
	if want := (Result{Value: 262.5, Ratio: 2.571, Range: [2]float64{2, 3}}); got.Results["failover"]["<theirs>"]["rate"] != want {
		t.Errorf("the peer's rate is %+v, want %+v", got.Results["failover"]["<theirs>"]["rate"], want)
	}
	if got.Results["failover"]["ours"]["rate"] != (Result{Value: 675}) {
		t.Errorf("our results are %+v, want rate 675 without a ratio", got.Results["failover"]["ours"])
	}
	if _, known := got.Results["failover"]["ours"]["written_bytes"]; known {
		t.Error("the history has written_bytes, want unknown figures omitted")
	}
}

// The page's SVG is well-formed, its input is escaped, and it loads no external resources.
func TestHTMLPageIsSelfContained(t *testing.T) {
	var text strings.Builder
	testsupport.Must(t, failover(t).WriteHTML(&text))
	page := text.String()
	for _, want := range []string{"&lt;theirs&gt;, round 1: 7 messages lost", "ours: 3 brokers started by bench, 3 copies, ack quorum all, client lean", "leader killed", "a leader is killed", "p99.9", `<path class="line b1" d="M`, "2.57 (2.00–3.00)"} {
		testsupport.ExpectText(t, "the page", page, want)
	}
	for _, bad := range []string{"http://", "https://", "src=", "url(", "<theirs>", "NaN", "Inf", "ZgotmplZ"} {
		if strings.Contains(page, bad) {
			t.Errorf("the page must not contain %q", bad)
		}
	}
	for rest := page; ; {
		_, svg, found := strings.Cut(rest, "<svg")
		if !found {
			break
		}
		svg, rest, _ = strings.Cut(svg, "</svg>")
		decoder := xml.NewDecoder(strings.NewReader("<svg" + svg + "</svg>"))
		for {
			if _, err := decoder.Token(); errors.Is(err, io.EOF) {
				break
			} else if err != nil {
				t.Fatalf("malformed XML: %v in <svg%s", err, svg)
			}
		}
	}
}

func TestHTMLPageWithoutMeasurements(t *testing.T) {
	d := Document{Comparisons: []Comparison{{Scenario: "s", Reports: [][]Report{{}, {{Broker: "b"}}}}}}
	if err := d.WriteHTML(io.Discard); err != nil {
		t.Error(err)
	}
	if err := d.Comparisons[0].Write(io.Discard); err != nil {
		t.Error(err)
	}
}

func TestEveryBrokerOfAPageHasAColour(t *testing.T) {
	var reports [][]Report
	for range 8 {
		reports = append(reports, build("b", 1, 1, 1000))
	}
	var text strings.Builder
	testsupport.Must(t, (Document{Comparisons: []Comparison{{Reports: reports}}}).WriteHTML(&text))
	for _, want := range []string{"rect.b0 { fill: var(--c0)", "rect.b7 { fill: var(--c7)", "--c7: #"} {
		testsupport.ExpectText(t, "the page", text.String(), want)
	}
}
