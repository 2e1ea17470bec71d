package report

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
)

// These are the scenarios of Prices.
const (
	FullSpeed    = "full speed"
	AtAnyBroker  = "at any broker"
	AtLeader     = "at the leader"
	AtMirror     = "at a mirror"
	SlowMirror   = "slow mirror"
	KilledLeader = "killed leader"
)

// Prices holds what each ack quorum costs. Each comparison has one of the scenarios above, and one report for each
// quorum. REQUIRES: it has at least one comparison, and all have the same quorums.
type Prices struct {
	Document
	// Size describes the bodies, in bytes. Rate is the messages per second of every scenario but FullSpeed.
	Size string
	Rate float64
}

// priceRow is one measure on one network. It has a cell for each quorum.
type priceRow struct {
	network, measure string
	// title is the measure's heading in the picture, or "" if the picture leaves it out.
	title string
	cells []priceCell
}

// priceCell is a cell's text in the table, and its bar and label in the picture. A cell without a figure has no bar.
type priceCell struct {
	text, label string
	value       float64
}

func wordCell(words string) priceCell { return priceCell{text: words, label: words} }

func numberCell(value float64) priceCell {
	return priceCell{text: commas(value), label: commas(value), value: value}
}

func rateCell(r Report) priceCell {
	if r.Confirmed == 0 { // The consumer may still get the messages.
		return wordCell("no confirm")
	}
	return numberCell(r.Rate())
}

func lossCell(r Report) priceCell { return numberCell(float64(r.Lost)) }

func confirmCell(r Report) priceCell {
	if r.Confirm.Count == 0 {
		return wordCell("no confirm")
	}
	p50, p99 := microseconds(r.Confirm.P50)/1000, microseconds(r.Confirm.P99)/1000
	return priceCell{text: fmt.Sprintf("%s (%s)", brief(p50), brief(p99)), label: brief(p50), value: p50}
}

func pauseCell(r Report) priceCell {
	switch {
	case r.Stalled && r.AckQuorum == "all":
		return wordCell("until it is back")
	case r.Stalled:
		return wordCell("over " + commas(microseconds(r.ConfirmGap)/1000))
	}
	return numberCell(microseconds(r.ConfirmGap) / 1000)
}

// priceMeasures lists the rows that each scenario fills.
var priceMeasures = []struct {
	scenario, measure, title string
	cell                     func(Report) priceCell
}{
	{FullSpeed, "messages/s at full speed", "Messages per second at full speed", rateCell},
	{AtAnyBroker, "confirm at any broker, ms", "Median confirm, ms", confirmCell},
	{AtLeader, "confirm at the leader, ms", "Median confirm at the queue's leader, ms", confirmCell},
	{AtMirror, "confirm at a mirror, ms", "Median confirm at a mirror, ms", confirmCell},
	{SlowMirror, "at the leader, with a slow mirror, ms", "Median confirm at the leader, with a slow mirror, ms", confirmCell},
	{KilledLeader, "pause after the leader is killed, ms", "Pause after the leader is killed, ms", pauseCell},
	{KilledLeader, "confirmed messages lost then", "", lossCell},
}

func (p Prices) quorums() []string { return p.Comparisons[0].Names }

func (p Prices) setup() Setup { return p.Comparisons[0].Reports[0][0].Setup }

func networkOf(s Setup) string {
	switch {
	case len(s.Addresses) > 0:
		return "your network"
	case s.Delay > 0:
		return delayText(s.Delay)
	}
	return "loopback"
}

func (p Prices) rows() (rows []priceRow) {
	for _, c := range p.Comparisons {
		for _, m := range priceMeasures {
			if m.scenario != c.Scenario {
				continue
			}
			row := priceRow{network: networkOf(c.Reports[0][0].Setup), measure: m.measure, title: m.title}
			for _, reports := range c.Reports {
				row.cells = append(row.cells, m.cell(reports[0]))
			}
			rows = append(rows, row)
		}
	}
	return rows
}

// table returns the head and the rows. It names each network once.
func (p Prices) table() [][]string {
	table := [][]string{append([]string{"between brokers", "measure"}, p.quorums()...)}
	named := ""
	for _, row := range p.rows() {
		line := []string{"", row.measure}
		if row.network != named {
			line[0], named = row.network, row.network
		}
		for _, cell := range row.cells {
			line = append(line, cell.text)
		}
		table = append(table, line)
	}
	return table
}

// cluster describes the brokers and the client, which all runs share.
func (p Prices) cluster() string {
	s := p.setup()
	s.Delay, s.Product = 0, ""
	return fmt.Sprintf("%s, client %s", s.cluster(), s.Client)
}

func (p Prices) load() string {
	return fmt.Sprintf("Messages have %s bytes. Confirms are timed at %s messages/s", p.Size, commas(p.Rate))
}

func (p Prices) legend() string {
	return fmt.Sprintf("From a run of the build `%s`, on %d cores: %s. %s; the table has their median, and p99 in brackets.",
		cmp.Or(p.setup().Product, "unknown"), p.Machine.Cores, p.cluster(), p.load())
}

// notes returns what the reader must know about single runs.
func (p Prices) notes() (notes []string) {
	for _, c := range p.Comparisons {
		for i, reports := range c.Reports {
			r := reports[0]
			said := slices.Clone(r.Problems)
			if r.LeaderMoved {
				said = append(said, "the queue's leader changed during the run")
			}
			if r.Reconnects > 0 && r.KilledAt == 0 {
				said = append(said, r.pauseText())
			}
			if len(said) > 0 {
				notes = append(notes, fmt.Sprintf("Note on %s (%s, %s): %s.", c.broker(i), networkOf(r.Setup), c.Scenario, strings.Join(said, "; ")))
			}
		}
	}
	return notes
}

// Write prints the table with aligned columns.
func (p Prices) Write(w io.Writer) error {
	var b strings.Builder
	table := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, line := range p.table() {
		fmt.Fprintln(table, strings.Join(line, "\t"))
	}
	if err := table.Flush(); err != nil {
		return err
	}
	return p.writeWithLegend(w, b.String())
}

// WriteMarkdown prints the table for a page of Markdown.
func (p Prices) WriteMarkdown(w io.Writer) error {
	var b strings.Builder
	table := p.table()
	for _, line := range slices.Insert(table, 1, slices.Repeat([]string{"---"}, len(table[0]))) {
		fmt.Fprintf(&b, "| %s |\n", strings.Join(line, " | "))
	}
	return p.writeWithLegend(w, b.String())
}

func (p Prices) writeWithLegend(w io.Writer, table string) error {
	_, err := fmt.Fprintf(w, "%s\n%s\n", table, strings.Join(append([]string{p.legend()}, p.notes()...), "\n"))
	return err
}

// WriteHTML writes a self-contained page with the table, the picture, and the charts of each scenario.
func (p Prices) WriteHTML(w io.Writer) error {
	view := p.view("The price of each ack quorum")
	view.Summary = &summary{Table: p.table(), Picture: dataURL(p.picture()), Notes: append([]string{strings.ReplaceAll(p.legend(), "`", "")}, p.notes()...)}
	return view.write(w)
}

// brief formats a small number with two or three significant digits.
func brief(value float64) string {
	switch {
	case value < 1:
		return fmt.Sprintf("%.2f", value)
	case value < 100:
		return fmt.Sprintf("%.1f", value)
	}
	return commas(value)
}

func commas(value float64) string { return strings.ReplaceAll(thousands(value), "\u202f", ",") }
