package hosts

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"slices"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/bench"
	"github.com/mirrormq/mirrormq/bench/report"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/trips"
)

var (
	measuresSpeed = flag.Bool("speed", false, "measure brokers on a slow network")
	oldBuild      = flag.String("old", "", "the `PATH` of another build to measure")
	historyFile   = flag.String("history", "", "write the figures of a slow network to this `FILE`, for bench/tables")
	measuredBuild = flag.String("commit", "", "the build's `NAME` in that file")
)

// lightLoad is the rate of events at which the confirms are timed.
const lightLoad = 150

// figure is one cell of the table.
type figure struct{ name, value string }

// savedFigures holds the figures of one broker for the flag -history.
type savedFigures = map[string]report.Result

func TestMeasureNetwork(t *testing.T) {
	if !*measuresSpeed {
		t.Skip(`skipped: "make measure NAME=network" runs this measurement`)
	}
	if lacks := missing(); lacks != "" {
		testsupport.Impossible(t, "a slow network needs "+lacks)
	}
	programs := []launch.Program{launch.MirrorMQ{Binary: systemtest.Binary(t)}}
	if *oldBuild != "" {
		programs = append(programs, launch.MirrorMQ{Binary: *oldBuild, Label: "old"})
	}
	if launch.Installed(launch.RabbitMQ{}) == nil {
		programs = append(programs, launch.RabbitMQ{})
	}
	history := report.History{When: time.Now(), Commit: *measuredBuild, Machine: report.ThisMachine(), Results: map[string]map[string]savedFigures{}}
	for _, roundTrip := range []time.Duration{2 * time.Millisecond, 40 * time.Millisecond} {
		t.Run(roundTrip.String(), func(t *testing.T) {
			var columns [][]figure
			history.Results[roundTrip.String()] = map[string]savedFigures{}
			for _, program := range programs {
				saved := savedFigures{}
				history.Results[roundTrip.String()][program.Name()] = saved
				t.Run(program.Name(), func(t *testing.T) { columns = append(columns, measureApart(t, program, roundTrip, saved)) })
			}
			printTable(columns)
		})
	}
	if *historyFile != "" {
		text, err := json.Marshal(history)
		testsupport.Must(t, err)
		testsupport.Must(t, os.WriteFile(*historyFile, text, 0o644))
	}
}

func printTable(columns [][]figure) {
	if len(columns) == 0 {
		return
	}
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	defer table.Flush()
	for row, first := range columns[0] {
		fmt.Fprint(table, first.name)
		for _, column := range columns {
			fmt.Fprint(table, "\t", column[row].value)
		}
		fmt.Fprintln(table)
	}
}

func measureApart(t *testing.T, program launch.Program, roundTrip time.Duration, saved savedFigures) []figure {
	delay, err := NewDelay(roundTrip)
	testsupport.Must(t, err)
	defer func() { testsupport.Must(t, delay.Close()) }()
	cluster, err := launch.StartCluster(t.Context(), program, launch.Config{Dir: t.TempDir()}, 3)
	testsupport.Must(t, err)
	defer cluster.Kill()
	for _, b := range cluster.Brokers {
		testsupport.Must(t, delay.Spare(b.Config.AMQPPort))
	}
	head := []figure{{fmt.Sprint(roundTrip, " between the brokers; at the leader / elsewhere"), program.Name()}}
	return slices.Concat(head, measureTypical(t, cluster, saved), measureSteps(t, cluster, roundTrip, saved))
}

func measureTypical(t *testing.T, cluster *launch.Cluster, saved savedFigures) []figure {
	all := bench.Scenarios()
	s := all[slices.IndexFunc(all, func(s bench.Named) bool { return s.Name == "typical" })].Scenario
	s.WarmUp, s.Duration = 3*time.Second, 5*time.Second
	full, err := bench.Run(t.Context(), bench.Target{URLs: cluster.URLs()}, s)
	testsupport.Must(t, err)
	s.Rate = lightLoad
	light, err := bench.Run(t.Context(), bench.Target{URLs: cluster.URLs()}, s)
	testsupport.Must(t, err)
	saved["rate"] = report.Result{Value: full.Rate()}
	saved["confirm_p50_ms"] = report.Result{Value: light.Confirm.P50.Seconds() * 1000}
	return []figure{
		{"typical: events/s", fmt.Sprintf("%.0f", full.Rate())},
		{fmt.Sprintf("typical: confirm p50 at %d events/s, ms", lightLoad), fmt.Sprintf("%.1f", light.Confirm.P50.Seconds()*1000)},
	}
}

// measureSteps needs no API to find the queue's leader: it passes a message to a consumer soonest.
func measureSteps(t *testing.T, cluster *launch.Cluster, roundTrip time.Duration, saved savedFigures) (figures []figure) {
	var brokers []map[string]float64 // the round trips of each step
	for _, url := range cluster.URLs() {
		connection, err := amqp091.Dial(url)
		testsupport.Must(t, err)
		testsupport.Must(t, trips.Prepare(connection))
		took := map[string]float64{}
		for _, step := range trips.Steps {
			median, err := step.Time(connection, 7)
			testsupport.Must(t, err)
			took[step.Name] = float64(median) / float64(roundTrip)
		}
		brokers = append(brokers, took)
		testsupport.Must(t, connection.Close())
	}
	const telling = "from a publish to its consumer"
	slices.SortFunc(brokers, func(a, b map[string]float64) int { return cmp.Compare(a[telling], b[telling]) })
	for _, step := range trips.Steps {
		leader, elsewhere := brokers[0][step.Name], max(brokers[1][step.Name], brokers[2][step.Name])
		saved[step.Name+", at the leader"] = report.Result{Value: leader}
		saved[step.Name+", elsewhere"] = report.Result{Value: elsewhere}
		if n := float64(step.Messages); n > 0 {
			figures = append(figures, figure{"messages in a round trip: " + step.Name, fmt.Sprintf("%.0f / %.0f", n/leader, n/elsewhere)})
		} else {
			figures = append(figures, figure{"round trips: " + step.Name, fmt.Sprintf("%.1f / %.1f", leader, elsewhere)})
		}
	}
	return figures
}
