package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/bench/report"
)

func compareCommand(binary string) *cli.Command {
	text := "Runs scenarios on MirrorMQ and on each broker of --against in turn (A B B A). Each\n" +
		"run starts fresh brokers on loopback, in a temporary directory, and stops them before\n" +
		"the next run. The output shows the medians, the ratios of the medians, and the range\n" +
		"of the ratios over the rounds. RabbitMQ runs with quorum queues. It is the one in the\n" +
		"directory $RABBIT_PREFIX, as conda-forge installs it, or else the system's. The\n" +
		"broker 'mosquitto' is the system's too, and takes part only in the scenarios of MQTT. The\n" +
		"others are built into this program. The broker 'jetstream' is a NATS server that syncs\n" +
		"its disk every two minutes; 'jetstream-sync' syncs every write. The broker 'null'\n" +
		"stores nothing, so it shows the upper limit for this machine and client. The broker\n" +
		"'with-secret' is MirrorMQ with a cluster secret, which encrypts the traffic between brokers.\n\n" +
		"NAME=PATH is another build of mirrormq, which the results call NAME:\n\n" +
		"   mirrormq bench compare --against old=/usr/bin/mirrormq --driver lean --no-worse\n\n" +
		noWorseHelp() + "\n\n" +
		"NAME=URL is any running AMQP 0-9-1 broker. Add the URLs of the other brokers in its\n" +
		"cluster, and the process ids if they run on this machine. Without process ids, its\n" +
		"CPU time and memory are not known (-). That broker keeps running while the others are\n" +
		"measured, and its peak memory covers the whole time since it started:\n\n" +
		"   mirrormq bench compare --against rabbit4=amqp://guest:guest@127.0.0.1:5672/,$(pidof beam.smp)\n\n" +
		"For scenarios with messages, the table shows the brokers' CPU time per message and the\n" +
		"time from a publish to its confirm and to its delivery (end to end). The figure for memory\n" +
		"after the load is taken once the brokers have had no clients for the time set by --rest.\n\n" +
		"The scenario everyday has a row for each pattern. --warm-up and --duration apply to each\n" +
		"row. It repeats some patterns on quorum queues, because RabbitMQ's classic queues don't\n" +
		"sync. Its clients use the broker that leads the queue. It skips jetstream and null.\n\n" +
		"The scenario streams runs twice: with --driver, and over the stream protocol. JetStream has\n" +
		"one protocol, so its figures stand in both halves. --consumers is the number of all readers.\n\n" +
		"Scenarios:\n"
	for _, s := range Scenarios() {
		text += fmt.Sprintf("   %-15s %s\n", s.Name, s.What)
	}
	return &cli.Command{
		Name: "compare", Usage: "compare MirrorMQ with other brokers",
		Description: strings.TrimRight(text, "\n"),
		Flags: append([]cli.Flag{
			&cli.StringFlag{Name: "against", Value: "rabbitmq", Usage: "comma-separated `LIST`: " + strings.Join(peerNames[1:], ", ") + ", NAME=PATH for another build of mirrormq, or NAME=URL[,URL…][,PID…] for a running broker"},
			&cli.StringFlag{Name: "scenario", Value: "one-broker", Usage: "comma-separated `LIST` of the scenarios that the help lists"},
			&cli.IntFlag{Name: "brokers", DefaultText: "the scenario's", Usage: "number of brokers in each cluster, such as 1 or 3"},
			&cli.DurationFlag{Name: "delay", Usage: "put this round-trip time between the brokers; only builds of mirrormq take part"},
			connectionsFlag(),
			&cli.StringFlag{Name: "patterns", DefaultText: "all", Usage: "comma-separated `LIST` of rows of the scenario everyday, such as redeclare,quorum_redeclare"},
			&cli.IntFlag{Name: "rounds", Value: 2, DefaultText: fmt.Sprintf("2, with --no-worse %d", report.RoundsToPass), Usage: "number of rounds (A B, B A, …); --no-worse adds more while a figure is undecided"},
			&cli.BoolFlag{Name: "no-worse", Usage: "fail if this build is worse than a build in --against NAME=PATH, and list the figures that are worse or undecided"},
			&cli.IntFlag{Name: "max-rounds", Value: 30, Usage: fmt.Sprintf("with --no-worse, add no rounds beyond this number; a figure needs %d rounds to fail", report.RoundsToFail)},
			&cli.DurationFlag{Name: "time-limit", DefaultText: "none", Usage: "fail if the run lasts this long; --no-worse adds only the rounds that fit"},
			&cli.StringFlag{Name: "binary", Value: binary, DefaultText: "this program", Usage: "`PATH` of the mirrormq program to start"},
			&cli.StringFlag{Name: "json", Usage: "write everything measured to this `FILE` (durations in nanoseconds, sizes in bytes)"},
			htmlFlag(),
			&cli.StringFlag{Name: "history", Usage: "append a line of JSON with commit, machine, medians and ratios to this `FILE`"},
			&cli.StringFlag{Name: "commit", Usage: "commit of the measured program, to record in the output files"},
			&cli.StringFlag{Name: "dir", Usage: "brokers keep their data below `DIR`", DefaultText: "the system's temporary directory"},
		}, scenarioFlags(nil)...),
		Action: compareAction,
	}
}

func compareAction(c *cli.Context) error {
	scenarios, err := scenariosOf(c)
	if err != nil {
		return err
	}
	peers, missing, err := peersOf(c.Context, c.String("against"), c.String("binary"))
	if err != nil {
		return err
	}
	rounds, err := roundsOf(c, peers)
	if err != nil {
		return err
	}
	for _, reason := range missing {
		if _, err := fmt.Fprintln(c.App.Writer, "bench compare: skipped:", reason); err != nil {
			return err
		}
	}
	if len(peers) < 2 {
		return nil
	}
	if err := checkFiles(c, "json", "html", "history"); err != nil {
		return err
	}
	document := newDocument(peers...)
	document.Commit = c.String("commit")
	for _, peer := range peers {
		if err := peer.checkDriver(scenarios[0].Driver); err != nil {
			return err
		}
		version, err := peer.version(c.Context)
		if err != nil {
			return err
		}
		if version != "" {
			document.Versions[peer.Name()] = version
		}
	}
	compare := func(ctx context.Context, s Named, share timeLimit) (report.Comparison, error) {
		return compareWhile(ctx, peers, c.String("dir"), s, rounds.needs(peers, share, c.App.Writer), c.App.Writer)
	}
	document.Comparisons, err = playScenarios(c.Context, c.Duration("time-limit"), scenarios, compare)
	finished := len(document.Comparisons)
	if err != nil {
		finished--
	}
	// Results from before a failure are still valid, so print, save and judge them.
	err = errors.Join(err, publish(c, document))
	if !c.Bool("no-worse") {
		return err
	}
	return errors.Join(err, judge(c.App.Writer, peers, document.Comparisons[:finished], len(scenarios)))
}

// newDocument returns a document for a measurement that begins now.
func newDocument(peers ...Peer) report.Document {
	return report.Document{When: time.Now(), Command: withoutSecrets(os.Args, peers), Machine: report.ThisMachine(), Versions: map[string]string{}}
}

func htmlFlag() cli.Flag {
	return &cli.StringFlag{Name: "html", Usage: "write a page with charts to this `FILE`; the page needs no web server"}
}

// checkFiles returns an error if a flag names a file in a missing directory. That would show only after the measurement.
func checkFiles(c *cli.Context, flags ...string) error {
	for _, flag := range flags {
		if _, err := os.Stat(filepath.Dir(c.String(flag))); err != nil {
			return fmt.Errorf("bench: --%s: %w", flag, err)
		}
	}
	return nil
}

func connectionsFlag() cli.Flag {
	return &cli.IntFlag{Name: "connections", DefaultText: "the scenario's", Usage: "number of connections in the scenarios idle and mqtt-devices"}
}

// scenariosOf returns the scenarios named by --scenario, with the other flags applied.
func scenariosOf(c *cli.Context) ([]Named, error) {
	scenarios, err := named(c.String("scenario"))
	if err != nil {
		return nil, err
	}
	for i := range scenarios {
		s := &scenarios[i]
		if c.Bool("no-worse") {
			s.prepareForJudging(c.Duration("kill-after") > 0)
		}
		if err := apply(c, &s.Scenario); err != nil {
			return nil, err
		}
		if (s.Patterns || s.Streams || s.AMQP10 || s.MQTT > MQTTSessions) && c.Bool("no-worse") {
			return nil, fmt.Errorf("bench: --no-worse has no bounds for the scenario %s: leave one of them out", s.Name)
		}
		if s.Patterns {
			s.OnlyPatterns = c.String("patterns")
			if _, err := s.chosenPatterns(); err != nil {
				return nil, err
			}
		}
		if c.IsSet("brokers") {
			s.Brokers = c.Int("brokers")
		}
		s.Delay = c.Duration("delay")
		if s.Delay < 0 || (s.Delay > 0 && s.Brokers < 2) {
			return nil, fmt.Errorf("bench: --delay needs a positive time, and several brokers in the scenario %s", s.Name)
		}
		if n := c.Int("connections"); n < 1 && c.IsSet("connections") {
			return nil, fmt.Errorf("bench: --connections is %d, must be at least 1", n)
		} else if n > 0 && s.Connections > 0 {
			s.Connections = n
		}
		if given := changes(c, &s.Scenario); given != "" {
			s.What += " (changed: " + given + ")"
		}
	}
	return scenarios, checkUse(c, scenarios)
}

// changes lists the flags that the user set to modify a scenario, with their values.
func changes(c *cli.Context, s *Scenario) string {
	var given []string
	for _, name := range scenarioFlagNames() {
		if c.IsSet(name) && s.uses(name) {
			given = append(given, fmt.Sprintf("%s %v", name, c.Value(name)))
		}
	}
	return strings.Join(given, ", ")
}

// publish prints the tables and writes the files that were asked for.
func publish(c *cli.Context, d report.Document) error {
	if len(d.Comparisons) == 0 {
		return nil
	}
	for _, comparison := range d.Comparisons {
		if _, err := fmt.Fprintf(c.App.Writer, "\n%s\n", comparison.What); err != nil {
			return err
		}
		if err := comparison.Write(c.App.Writer); err != nil {
			return err
		}
	}
	return errors.Join(
		toFile(c.String("json"), os.O_TRUNC, d.WriteJSON),
		toFile(c.String("html"), os.O_TRUNC, d.WriteHTML),
		toFile(c.String("history"), os.O_APPEND, d.History().Append),
	)
}

// toFile writes to the named file, creating it if needed. It does nothing if name is empty.
func toFile(name string, how int, write func(io.Writer) error) error {
	if name == "" {
		return nil
	}
	file, err := os.OpenFile(name, os.O_CREATE|os.O_WRONLY|how, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(write(file), file.Close())
}
