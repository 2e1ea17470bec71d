package simulation

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

var recordsCosts = flag.Bool("sim.record", false, "write the present counts to "+costsFile)

const (
	costsFile = "testdata/costs.txt"
	costsHead = "# The counts of all brokers together. `make costs` checks them, and `make costs ARGS=-sim.record` writes this file.\n"
	// recordedPlays is the number of plays whose median is recorded.
	recordedPlays = 5
	// judgedPlays is the number of plays in which a count must be off to fail. Go's scheduler makes the counts scatter,
	// but a change of the code shows in every play.
	judgedPlays = 3
	// bufferShare is the least tolerance for allocated bytes. One large buffer more or less changes them by 4 %.
	bufferShare = 0.06
)

// costs holds counts by their names. A missing count is 0.
type costs map[string]float64

const (
	allocations    = "allocations"
	allocatedBytes = "bytes allocated"
	fsyncs         = "fsyncs"
	writtenBytes   = "bytes written"
	packets        = "packets"
	sentBytes      = "bytes sent"
)

// costCase is a section of costsFile.
type costCase struct {
	name  string
	count func(*testing.T) costs
	// A count may exceed its recorded value by this share of it, plus slack.
	share, slack float64
}

// Each tolerance is at least three standard deviations of the counts that scatter most, on a starved machine.
var costCases = []costCase{
	{
		name:  "an everyday event",
		count: countedLoad{brokers: 3, groups: 3, bursts: 300, messages: 1, size: 600, gap: 10 * time.Millisecond, prefetch: 20}.count,
		share: 0.02, slack: 0.25,
	},
	{
		name: "an event for three groups",
		count: countedLoad{
			brokers: 3, groups: 3, bursts: 300, messages: 1, size: 600, gap: 10 * time.Millisecond, prefetch: 20, isApart: true,
		}.count,
		share: 0.02, slack: 0.25,
	},
	{
		name:  "a burst of a hundred messages",
		count: countedLoad{brokers: 3, groups: 1, bursts: 60, messages: 100, size: 100, gap: 10 * time.Millisecond, prefetch: 200}.count,
		share: 0.1, slack: 0.5,
	},
	{
		name:  "a message at a standalone broker",
		count: countedLoad{brokers: 1, groups: 1, bursts: 600, messages: 1, size: 600, gap: 2 * time.Millisecond, prefetch: 20}.count,
		share: 0.01, slack: 0.05,
	},
	{
		name:  "an idle second",
		count: countedLoad{brokers: 3, groups: 3, bursts: 20, gap: time.Second, prefetch: 20, isApart: true}.count,
		share: 0.03, slack: 0.25,
	},
	{name: "round trips", count: countRoundTrips},
}

func TestTheCostsAreAsRecorded(t *testing.T) {
	if *recordsCosts {
		recordCosts(t)
		return
	}
	text, err := os.ReadFile(costsFile)
	testsupport.Must(t, err)
	recorded, err := parseCosts(string(text))
	testsupport.Must(t, err)
	for _, c := range costCases {
		t.Run(c.name, func(t *testing.T) {
			complaints := c.judge(recorded[c.name], func() costs { return c.play(t) })
			if len(complaints) > 0 {
				t.Errorf("%s\nIf that is intended, run: make costs ARGS=-sim.record", strings.Join(complaints, "\n"))
			}
		})
	}
}

func (c costCase) play(t *testing.T) costs {
	counted := c.count(t)
	if t.Failed() {
		t.FailNow()
	}
	t.Logf("\n%s", counted.format(c.name))
	return counted
}

// judge returns a complaint for each count that is off in all of judgedPlays plays.
func (c costCase) judge(recorded costs, play func() costs) []string {
	off := c.compare(recorded, play())
	for plays := 1; plays < judgedPlays && len(off) > 0; plays++ {
		again := c.compare(recorded, play())
		maps.DeleteFunc(off, func(name, _ string) bool { return again[name] == "" })
	}
	return slices.Sorted(maps.Values(off))
}

// compare returns complaints by the counts' names. A count that has fallen far needs a new record too, because
// its old one would hide a later growth.
func (c costCase) compare(recorded, counted costs) map[string]string {
	off := map[string]string{}
	for _, name := range namesIn(recorded, counted) {
		was, is := recorded[name], counted[name]
		tolerance := was*c.share + c.slack
		if name == allocatedBytes {
			tolerance = max(tolerance, was*bufferShare)
		}
		switch {
		case is-was > tolerance:
			off[name] = fmt.Sprintf("%s: %s grew by %.3f, from %.3f to %.3f; the tolerance is %.3f", c.name, name, is-was, was, is, tolerance)
		case was-is > 4*tolerance:
			off[name] = fmt.Sprintf("%s: %s fell by %.3f, from %.3f to %.3f", c.name, name, was-is, was, is)
		}
	}
	return off
}

func namesIn(all ...costs) []string {
	union := costs{}
	for _, c := range all {
		maps.Copy(union, c)
	}
	return slices.Sorted(maps.Keys(union))
}

func recordCosts(t *testing.T) {
	text := costsHead
	for _, c := range costCases {
		var plays []costs
		for range recordedPlays {
			plays = append(plays, c.play(t))
		}
		text += "\n" + medians(plays).format(c.name)
	}
	testsupport.Must(t, os.WriteFile(costsFile, []byte(text), 0o644))
}

func medians(plays []costs) costs {
	c := costs{}
	for _, name := range namesIn(plays...) {
		var values []float64
		for _, play := range plays {
			values = append(values, play[name])
		}
		slices.Sort(values)
		c[name] = values[len(values)/2]
	}
	return c
}

// format returns a section of costsFile.
func (c costs) format(title string) string {
	text := title + ":\n"
	for _, name := range namesIn(c) {
		text += fmt.Sprintf("%12.3f  %s\n", c[name], name)
	}
	return text
}

// parseCosts returns the sections of costsFile by their titles.
func parseCosts(text string) (map[string]costs, error) {
	sections := map[string]costs{}
	var section costs
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		if title, isTitle := strings.CutSuffix(line, ":"); isTitle {
			section = costs{}
			sections[title] = section
			continue
		}
		number, name, _ := strings.Cut(line, "  ")
		value, err := strconv.ParseFloat(number, 64)
		if err != nil || section == nil {
			return nil, fmt.Errorf("%s: the line %q is no count of a section", costsFile, line)
		}
		section[name] = value
	}
	return sections, nil
}

func TestACostFailsOnlyIfItIsOffInEveryPlay(t *testing.T) {
	c := costCase{name: "a load", share: 0.02, slack: 0.5}
	recorded, err := parseCosts(costsHead + costs{fsyncs: 100}.format(c.name))
	testsupport.Must(t, err)
	for name, test := range map[string]struct {
		plays []costs
		want  string
	}{
		"within the tolerance": {[]costs{{fsyncs: 102.4}}, ""},
		"a little less":        {[]costs{{fsyncs: 91}}, ""},
		"an outlier":           {[]costs{{fsyncs: 110}, {fsyncs: 100, packets: 1}}, ""},
		"more":                 {[]costs{{fsyncs: 103}}, "a load: fsyncs grew by 3.000, from 100.000 to 103.000; the tolerance is 2.500"},
		"a new count":          {[]costs{{fsyncs: 100, packets: 1}}, "a load: packets grew by 1.000, from 0.000 to 1.000; the tolerance is 0.500"},
		"a count that is gone": {[]costs{{}}, "a load: fsyncs fell by 100.000, from 100.000 to 0.000"},
	} {
		played := 0
		complaints := c.judge(recorded[c.name], func() costs {
			played++
			return test.plays[min(played, len(test.plays))-1]
		})
		if got := strings.Join(complaints, "\n"); got != test.want {
			t.Errorf("%s: the complaints are %q, want %q", name, got, test.want)
		}
	}
}
