package main

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/bench"
	"github.com/mirrormq/mirrormq/bench/report"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/trips"
)

func read(t *testing.T, root, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, name))
	testsupport.Must(t, err)
	return string(text)
}

// checkout returns a directory with the real pages and with results, in which each figure of ours is 4,000,
// and each of RabbitMQ's is 1,000. Only one everyday pattern at three brokers, and mosquitto, have other figures.
// The function may change the results of the peak.
func checkout(t *testing.T, change func(*report.History)) string {
	root := t.TempDir()
	write := func(path string, text []byte) {
		testsupport.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		testsupport.Must(t, os.WriteFile(path, text, 0o600))
	}
	for _, name := range []string{pagePath, "README.md"} {
		write(filepath.Join(root, name), []byte(read(t, "../..", name)))
	}
	patterns := []report.Pattern{{Key: "requeue", Name: "a requeue"}, {Key: "poll", Name: "a poll"}}
	all := func(value float64) map[string]report.Result {
		figures := map[string]report.Result{}
		for _, figure := range report.Figures {
			figures[figure.Key] = report.Result{Value: value}
		}
		for _, m := range slices.DeleteFunc(slices.Clone(measurements), func(m measurement) bool { return m.table != othersTable }) {
			for _, row := range m.rows {
				figures[row.key] = report.Result{Value: value}
			}
		}
		for _, pattern := range patterns {
			figures[pattern.Key] = report.Result{Value: value}
		}
		for _, step := range trips.Steps {
			figures[step.Name+", at the leader"] = report.Result{Value: value}
			figures[step.Name+", elsewhere"] = report.Result{Value: value}
		}
		return figures
	}
	for _, m := range measurements {
		brokers := map[string]map[string]report.Result{launch.MirrorMQ{}.Name(): all(4000), launch.RabbitMQ{}.Name(): all(1000)}
		history := report.History{Commit: "one", Results: map[string]map[string]map[string]report.Result{m.scenario: brokers, "2ms": brokers, "40ms": brokers}}
		switch m.name {
		case peak:
			change(&history)
		case "everyday-three":
			brokers[rabbitMQ]["requeue"] = report.Result{Value: 8000}
		case devices:
			brokers[launch.Mosquitto{}.Name()] = all(500)
		case quorums:
			write(m.file(root, tableFile), []byte("| the prices |\n"))
			write(m.file(root, pictureFile), []byte("<svg/>"))
		}
		var reports bytes.Buffer
		comparison := report.Comparison{Reports: [][]report.Report{{{Patterns: patterns}}}}
		testsupport.Must(t, report.Document{Comparisons: []report.Comparison{comparison}}.WriteJSON(&reports))
		write(m.file(root, reportsFile), reports.Bytes())
		text, err := json.Marshal(history)
		testsupport.Must(t, err)
		write(m.file(root, historyFile), text)
	}
	return root
}

func TestResultsBecomeTablesAndAChart(t *testing.T) {
	root := checkout(t, func(*report.History) {})
	testsupport.Must(t, writePages(root))
	page, chart := read(t, root, pagePath), read(t, root, chartPath)
	for _, want := range []string{
		"the build `one`", "| 2 ms | events/s | 4,000 | 1,000 (4.0× worse) |", "| confirm p99, ms | 4,000 | **1,000 (4.0× better)** |  |",
		"| confirm by name | 4000.0 | 4000.0 | **1000.0** | **1000.0** |", "## Not measured", "| the prices |",
		"| a requeue | 4,000 (4.0×) | 4,000 (4.0×) | **4,000 (0.50×)** |",
		"| memory for an idle client, bytes | 4,000 | mosquitto: **500 (8.0× better)** |",
	} {
		testsupport.ExpectText(t, "the page", page, want)
	}
	if strings.Contains(page, "| a poll |") || strings.Contains(page, "publishing over AMQP") {
		t.Error("want only the everyday patterns and the other cases in which a peer is ahead")
	}
	testsupport.ExpectText(t, "the picture of the quorums", read(t, root, quorumsPath), "<svg/>")
	testsupport.ExpectText(t, "the README", read(t, root, "README.md"), "confirms pause for 4,000 ms, against RabbitMQ's 1,000 ms")
	testsupport.ExpectText(t, "the README", read(t, root, "README.md"), "]("+chartPath+")")
	testsupport.ExpectText(t, "RabbitMQ's bar", chart, "width='90'")
	testsupport.ExpectText(t, "the usual client", chart, "Client: amqp091-go")
	testsupport.ExpectText(t, "our own client", chart, "Client: our own")
	testsupport.Must(t, xml.Unmarshal([]byte(chart), new(struct{})))

	testsupport.Must(t, writePages(root))
	if read(t, root, pagePath) != page {
		t.Error("want the same page from the same results")
	}
}

// A figure outside the marks would survive the next run, and pass for one of that build.
func TestThePageHasNoTableOfFiguresOfItsOwn(t *testing.T) {
	written := regexp.MustCompile(`(?s)<!-- make benchmarks: .*?<!-- end of \w+ -->`)
	rest := written.ReplaceAllString(read(t, "../..", pagePath), "")
	if figure := regexp.MustCompile(`\| \**\d.*|.*\d×`).FindString(rest); figure != "" {
		t.Errorf("the page has %q outside its marks: add the measurement to the plan, or give only its command", figure)
	}
}

func TestAPeersCellSaysWhichBrokerIsAhead(t *testing.T) {
	for _, c := range []struct {
		own, other   float64
		moreIsBetter bool
		want         string
	}{
		{100, 400, true, "**400 (4.0× better)**"},
		{100, 400, false, "400 (4.0× worse)"},
		{100, 100, false, "100"},
		{0, 100, false, "100"},
		{100, 0, true, ""},
	} {
		if got := peerCell(c.own, c.other, c.moreIsBetter); got != c.want {
			t.Errorf("%+v: got the cell %q", c, got)
		}
	}
}

func TestUnfitResultsChangeNoPage(t *testing.T) {
	for want, change := range map[string]func(*report.History){
		"measure all on one build": func(h *report.History) { h.Commit = "another" },
		"rabbitmq has no figure":   func(h *report.History) { delete(h.Results["cluster"], rabbitMQ) },
	} {
		root := checkout(t, change)
		err := writePages(root)
		if err == nil || read(t, root, pagePath) != read(t, "../..", pagePath) {
			t.Fatalf("got the error %v, want %q and an unchanged page", err, want)
		}
		testsupport.ExpectText(t, "the error", err.Error(), want)
	}
}

func TestThePlanNamesScenariosThatExist(t *testing.T) {
	for _, m := range measurements {
		if m.suite != "" {
			name, _ := m.suiteName()
			testsupport.ExpectText(t, "the measurements of make measure", read(t, "../..", ".ci/suite"), "\nmeasure_"+name+"()")
		}
		if m.scenario != "" && !slices.ContainsFunc(bench.Scenarios(), func(s bench.Named) bool { return s.Name == m.scenario }) {
			t.Errorf("%s needs the scenario %q", m.name, m.scenario)
		}
	}
}
