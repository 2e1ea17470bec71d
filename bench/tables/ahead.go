package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/mirrormq/mirrormq/bench/report"
)

// This file writes the tables that have only the rows in which a peer is ahead.

const noPeerAhead = "No peer was ahead in this run.\n"

// patterns returns the everyday patterns that a measurement has played, with their labels.
func (r *run) patterns(m measurement) []report.Pattern {
	var document struct {
		Comparisons []struct {
			Reports [][]struct{ Patterns []report.Pattern }
		}
	}
	err := json.Unmarshal([]byte(r.text(m, reportsFile)), &document)
	if c := document.Comparisons; err == nil && len(c) > 0 && len(c[0].Reports) > 0 && len(c[0].Reports[0]) > 0 {
		return c[0].Reports[0][0].Patterns
	}
	r.missing = errors.Join(r.missing, err, fmt.Errorf("%s has no patterns", m.name))
	return nil
}

// everydayTable has a column for each measurement of the scenario.
func (r *run) everydayTable() string {
	columns := r.measured(everyday)
	var rows strings.Builder
	for _, pattern := range r.patterns(columns[0]) {
		line, isBehind := "| "+pattern.Name+" |", false
		for _, m := range columns {
			s := source{m.name, m.scenario}
			own, other := r.value(s, ours, pattern.Key), r.value(s, rabbitMQ, pattern.Key)
			line += " " + boldIf(own < other, fmt.Sprintf("%s (%s×)", number(own), number(own/other))) + " |"
			isBehind = isBehind || own < other
		}
		if isBehind {
			rows.WriteString(line + "\n")
		}
	}
	if rows.Len() == 0 {
		return noPeerAhead
	}
	head := "| MirrorMQ's steps a second |"
	for _, m := range columns {
		head += " " + m.what + " |"
	}
	return head + "\n|" + strings.Repeat(" --- |", 1+len(columns)) + "\n" + rows.String()
}

// othersTable names the best peer of each row.
func (r *run) othersTable() string {
	var rows strings.Builder
	for _, m := range r.measured(othersTable) {
		s := source{m.name, m.scenario}
		name, _ := m.suiteName()
		load := fmt.Sprintf("%s: `%s`", m.what, name)
		if m.name == devices { // bench goes on without a peer that isn't installed.
			r.value(s, mosquitto, m.rows[0].key)
		}
		for _, row := range m.rows {
			own := r.value(s, ours, row.key)
			best, title := own, ""
			for _, peer := range []struct{ name, title string }{{rabbitMQ, "RabbitMQ"}, {jetStream, "JetStream"}, {mosquitto, "mosquitto"}} {
				other := r.results[m.name].Results[m.scenario][peer.name][row.key].Value
				if other != 0 && other != best && (other > best) == isMoreBetter(row.key) {
					best, title = other, peer.title
				}
			}
			if title != "" {
				fmt.Fprintf(&rows, "| %s | %s | %s | %s: %s |\n", load, row.label, number(own), title, peerCell(own, best, isMoreBetter(row.key)))
				load = ""
			}
		}
	}
	if rows.Len() == 0 {
		return noPeerAhead
	}
	return "| load and `NAME` | measure | MirrorMQ | the best peer |\n| --- | --- | --- | --- |\n" + rows.String()
}
