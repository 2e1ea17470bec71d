package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/bench/report"
)

const (
	pagePath    = "docs/reference/benchmarks.md"
	chartPath   = "docs/benchmarks.svg"
	quorumsPath = "docs/quorums.svg"

	ours      = "mirrormq"
	rabbitMQ  = "rabbitmq"
	jetStream = "jetstream"
	mosquitto = "mosquitto"
)

// run holds the results of one build, by the names of their measurements.
type run struct {
	root    string
	results map[string]report.History
	missing error // names the figures that the pages need, and that the results lack
}

func readRun(root string) (*run, error) {
	r := &run{root: root, results: map[string]report.History{}}
	for _, m := range measurements {
		text, err := os.ReadFile(m.file(root, historyFile))
		if errors.Is(err, fs.ErrNotExist) && m.isVariation {
			continue
		} else if err != nil {
			return nil, fmt.Errorf("%w: run make benchmarks, as root on Linux", err)
		}
		var history report.History
		if err := json.Unmarshal(text, &history); err != nil {
			return nil, fmt.Errorf("%s: %w", m.file(root, historyFile), err)
		}
		r.results[m.name] = history
		if first := r.results[measurements[0].name].Commit; history.Commit != first {
			return nil, fmt.Errorf("%s is from the build %s, and others are from %s: measure all on one build", m.name, history.Commit, first)
		}
	}
	return r, nil
}

// measured returns the measurements of a table that have results.
func (r *run) measured(table string) []measurement {
	return slices.DeleteFunc(slices.Clone(measurements), func(m measurement) bool {
		_, hasResults := r.results[m.name]
		return m.table != table || !hasResults
	})
}

// text returns one of a measurement's files.
func (r *run) text(m measurement, ending string) string {
	text, err := os.ReadFile(m.file(r.root, ending))
	r.missing = errors.Join(r.missing, err)
	return string(text)
}

// source names a scenario in the results of a measurement.
type source struct{ measurement, scenario string }

func (r *run) value(s source, broker, key string) float64 {
	result, known := r.results[s.measurement].Results[s.scenario][broker][key]
	if !known {
		r.missing = errors.Join(r.missing, fmt.Errorf("%s, %s: %s has no figure %q", s.measurement, s.scenario, broker, key))
	}
	return result.Value
}

// cells returns our figure, and each peer's with its comparison to ours.
func (r *run) cells(s source, key string, peers ...string) string {
	own := r.value(s, ours, key)
	cells := []string{number(own)}
	for _, peer := range peers {
		other := r.results[s.measurement].Results[s.scenario][peer][key].Value
		cells = append(cells, peerCell(own, other, isMoreBetter(key)))
	}
	return strings.Join(cells, " | ")
}

func isMoreBetter(key string) bool { return strings.HasSuffix(key, "rate") }

// peerCell says in words how a peer's figure compares to ours, so that the table needs no legend. A peer that is
// ahead is bold.
func peerCell(own, other float64, moreIsBetter bool) string {
	if other == 0 {
		return ""
	}
	if own == 0 || own == other {
		return number(other)
	}
	factor := number(max(own, other) / min(own, other))
	if (other > own) == moreIsBetter {
		return fmt.Sprintf("**%s (%s× better)**", number(other), factor)
	}
	return fmt.Sprintf("%s (%s× worse)", number(other), factor)
}

func boldIf(isBold bool, text string) string {
	if isBold {
		return "**" + text + "**"
	}
	return text
}

func number(value float64) string {
	switch {
	case value < 2:
		return fmt.Sprintf("%.2f", value)
	case value < 20:
		return fmt.Sprintf("%.1f", value)
	}
	text := fmt.Sprintf("%.0f", value)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

func (r *run) build() string {
	h := r.results[peak]
	return fmt.Sprintf("![%s](../benchmarks.svg)\n\nAll figures on this page are from one run of the build `%s`, on %s, beside %s. "+
		"Brokers and clients shared %d cores (%s) and %d GiB of memory.\n",
		chartTitle, h.Commit, h.When.Format("2 January 2006"), h.Versions[rabbitMQ], h.Machine.Cores, h.Machine.CPU, (h.Machine.MemoryMiB+512)>>10)
}

func (r *run) typicalTable() string {
	table := "| round trip between brokers | measure | MirrorMQ | RabbitMQ |\n| --- | --- | --- | --- |\n"
	table += fmt.Sprintf("| loopback | events/s | %s |\n", r.cells(source{typical, typical}, rate.key, rabbitMQ))
	for _, ms := range []string{"2", "40"} {
		s := source{network, ms + "ms"}
		table += fmt.Sprintf("| %s ms | events/s | %s |\n", ms, r.cells(s, rate.key, rabbitMQ))
		table += fmt.Sprintf("| | confirm p50 at 150 events/s, ms | %s |\n", r.cells(s, p50.key, rabbitMQ))
	}
	return table
}

func (r *run) stepsTable() string {
	table := "| round trips of a step, with 40 ms | MirrorMQ, at the leader | at another broker | RabbitMQ, at the leader | at another broker |\n" +
		"| --- | --- | --- | --- | --- |\n"
	for _, step := range []string{
		"confirm by name", "confirm through an exchange", "from a publish to its consumer",
		"redeclare a quorum queue", "redeclare a binding", "declare an exclusive queue",
	} {
		var own, other []string
		for _, place := range []string{", at the leader", ", elsewhere"} {
			s := source{network, "40ms"}
			ownTrips, otherTrips := r.value(s, ours, step+place), r.value(s, rabbitMQ, step+place)
			own = append(own, fmt.Sprintf("%.1f", ownTrips))
			isAhead := math.Round(otherTrips) < math.Round(ownTrips) // The fractions are the brokers' work, not trips.
			other = append(other, boldIf(isAhead, fmt.Sprintf("%.1f", otherTrips)))
		}
		table += fmt.Sprintf("| %s | %s | %s |\n", step, strings.Join(own, " | "), strings.Join(other, " | "))
	}
	return table
}

// peersTable returns the rows of one table that compares with RabbitMQ and JetStream.
func (r *run) peersTable(name string) string {
	table := "| load and flags | measure | MirrorMQ | RabbitMQ | JetStream |\n| --- | --- | --- | --- | --- |\n"
	for _, m := range r.measured(name) {
		load := fmt.Sprintf("%s: `%s`", m.what, m.ownFlags())
		for _, row := range m.rows {
			table += fmt.Sprintf("| %s | %s | %s |\n", load, row.label, r.cells(source{m.name, m.scenario}, row.key, rabbitMQ, jetStream))
			load = ""
		}
	}
	return table
}

// headline returns the README's chart and figures.
func (r *run) headline() string {
	both := func(s source, key string) (own, other string) {
		return number(r.value(s, ours, key)), number(r.value(s, rabbitMQ, key))
	}
	ownRate, otherRate := both(source{network, "2ms"}, rate.key)
	ownPause, otherPause := both(source{failover, failover}, pause.key)
	return fmt.Sprintf("![%s](%s)\n\nUnder a typical load, three brokers confirm %s events a second, and the quorum queues of %s confirm %s. "+
		"If a leader is killed, confirms pause for %s ms, against RabbitMQ's %s ms.\n",
		chartTitle, chartPath, ownRate, r.results[peak].Versions[rabbitMQ], otherRate, ownPause, otherPause)
}

// writePages changes no file unless it has every figure.
func writePages(root string) error {
	r, err := readRun(root)
	if err != nil {
		return err
	}
	prices := measurement{name: quorums}
	parts := map[string]string{
		"build": r.build(), typical: r.typicalTable(), "steps": r.stepsTable(),
		"command": "    mirrormq bench compare " + commonFlags + "\n",
		quorums:   "    " + quorumsCommand + "\n\n" + r.text(prices, tableFile),
		everyday:  r.everydayTable(), othersTable: r.othersTable(),
	}
	for _, name := range []string{peakTable, latencyTable, failover, footprintTable} {
		parts[name] = r.peersTable(name)
	}
	page, pageErr := withParts(filepath.Join(root, pagePath), parts)
	readme, readmeErr := withParts(filepath.Join(root, "README.md"), map[string]string{"chart": r.headline()})
	files := map[string]string{pagePath: page, "README.md": readme, chartPath: r.chart(), quorumsPath: r.text(prices, pictureFile)}
	if err := errors.Join(pageErr, readmeErr, r.missing); err != nil {
		return err
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(root, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// withParts returns a file's text, with each named part put between its two marks.
func withParts(path string, parts map[string]string) (string, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	text := string(content)
	for name, part := range parts {
		begin, end := "<!-- make benchmarks: "+name+" -->", "<!-- end of "+name+" -->"
		before, rest, _ := strings.Cut(text, begin)
		_, after, found := strings.Cut(rest, end)
		if !found {
			return "", fmt.Errorf("%s lacks the marks %s and %s", path, begin, end)
		}
		text = before + begin + "\n\n" + part + "\n" + end + after
	}
	return text, nil
}
