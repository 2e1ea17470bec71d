package report

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// idle returns a report of an idle broker. Without clients, the broker uses the given CPU percentage
// and memory; with clients, it uses twice as much. A percentage of 0 means that the usage is unknown.
func idle(broker string, percent, mib int64) Report {
	r := Report{Broker: broker, Scenario: "idle", Setup: Setup{Brokers: 3, Client: "lean"}, Connections: 5, Queues: 7, Written: -1, Fsyncs: -1, Allocations: -1}
	if percent > 0 {
		r.Alone = Idle{Measured: 10 * time.Second, CPU: time.Duration(percent) * 100 * time.Millisecond, RSS: mib << 20}
		r.Connected = Idle{Measured: 10 * time.Second, CPU: 2 * r.Alone.CPU, RSS: 2 * r.Alone.RSS}
	}
	return r
}

func words(text string) string { return strings.Join(strings.Fields(text), " ") }

func TestIdleBrokersHaveCPUTimeAndMemoryAndNoRate(t *testing.T) {
	c := Comparison{Scenario: "idle", Reports: [][]Report{{idle("ours", 3, 100)}, {idle("theirs", 6, 400)}, {idle("far", 0, 0)}}}
	var table, page strings.Builder
	testsupport.Must(t, errors.Join(c.Write(&table), Document{Comparisons: []Comparison{c}}.WriteHTML(&page)))
	want := "idle ours theirs ratio far ratio " +
		"% of a core, no client 3.00 6.00 0.50 (0.50–0.50) - - " +
		"% of a core, idle clients 6.00 12.00 0.50 (0.50–0.50) - - " +
		"memory MiB, no client 100 400 0.25 (0.25–0.25) - - " +
		"memory MiB, idle clients 200 800 0.25 (0.25–0.25) - -"
	if got := words(table.String()); got != want {
		t.Errorf("the table is\n%s\nwant\n%s", got, want)
	}
	for _, want := range []string{"<h3>% of a core, no client</h3>", "<td>6.00</td><td class=\"soft\">0.50 (0.50–0.50)</td><td>-</td>"} {
		testsupport.ExpectText(t, "the page", page.String(), want)
	}
}

func TestIdleReportText(t *testing.T) {
	const measured = "measured 3 brokers started by bench, copies unknown, ack quorum unknown, client lean "
	for want, r := range map[string]Report{
		"ours (3): idle " + measured + "no client 3.00% of a core over 10.0 s; RSS 100 MiB " +
			"5 idle connections, 7 queues 6.00% of a core over 10.0 s; RSS 200 MiB": idle("ours", 3, 100),
		"far (3): idle " + measured + "no client not known 5 idle connections, 7 queues not known": idle("far", 0, 0),
	} {
		var out strings.Builder
		if err := r.Write(&out); err != nil || words(out.String()) != want {
			t.Errorf("Write printed %s, error %v\nwant\n%s", words(out.String()), err, want)
		}
	}
}

func TestUnknownFiguresAreNotReportedAsZero(t *testing.T) {
	r := Report{Broker: "far", Measured: time.Second, Confirmed: 10, Consumed: 10, Written: -1, Fsyncs: -1, Allocations: -1}
	var out strings.Builder
	testsupport.Must(t, r.Write(&out))
	if strings.Contains(out.String(), "CPU") || strings.Contains(out.String(), "MiB") {
		t.Errorf("the report is %q, want no CPU time or memory in it", out.String())
	}
	for _, f := range Figures {
		if value := f.Of(r); value == 0 {
			t.Errorf("%s is 0, want a measured value or a negative one for unknown", f.Name)
		}
	}
}

// idleWith returns a report of an idle broker with the given MiB of data, and of pages of its program.
func idleWith(percent, data, program int64) Report {
	r := idle("build", percent, data+program)
	r.Alone.Anonymous, r.Connected.Anonymous = data<<20, 2*data<<20
	return r
}

// restedWith is like idleWith, for a broker that has rested after a load.
func restedWith(data, program int64) Report {
	r := build("build", 1000, 100, 1000)[0]
	r.RestedRSS, r.RestedAnonymous = (data+program)<<20, data<<20
	return r
}

func TestNoWorseChecksIdleBounds(t *testing.T) {
	for name, c := range map[string]struct {
		now, before Report
		missed      string
	}{
		"same idle usage":             {idleWith(10, 10, 90), idleWith(10, 10, 90), ""},
		"more CPU time":               {idleWith(13, 10, 90), idleWith(10, 10, 90), "no client is 1.300"},
		"a larger program":            {idleWith(10, 10, 140), idleWith(10, 10, 90), ""},
		"more data in the same total": {idleWith(10, 12, 88), idleWith(10, 10, 90), "data MiB, no client is 1.200"},
		"more data with clients":      {idleWith(10, 12, 90), idleWith(10, 10, 90), "data MiB, idle clients is 1.200"},
		"only the total is known":     {idle("build", 10, 100), idleWith(10, 10, 90), "data MiB, no client was not measured"},
		"same memory after load":      {restedWith(10, 90), restedWith(10, 90), ""},
		"a larger program after load": {restedWith(10, 140), restedWith(10, 90), ""},
		"more data after load":        {restedWith(12, 88), restedWith(10, 90), "data MiB, after load is 1.200"},
	} {
		err := repeated("idle", []Report{c.now}, []Report{c.before}).NoWorse(&strings.Builder{}, 1)
		if (err == nil) != (c.missed == "") || (err != nil && !strings.Contains(err.Error(), c.missed)) {
			t.Errorf("%s: NoWorse returned %v, want %q", name, err, c.missed)
		}
	}
}

func TestNoWorseShowsTheTotalOfIdleMemory(t *testing.T) {
	var out strings.Builder
	testsupport.Must(t, repeated("idle", []Report{idleWith(10, 10, 140)}, []Report{idleWith(10, 10, 90)}).NoWorse(&out, 1))
	const want = "data MiB, no client 1.000 at most 1.05 yes 1.000 to 1.000 in 30 rounds memory MiB, no client 1.500 with the program not judged"
	if !strings.Contains(words(out.String()), want) {
		t.Errorf("NoWorse printed\n%s\nwant the rows %q", out.String(), want)
	}
}
