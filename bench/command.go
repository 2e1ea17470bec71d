package bench

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/bench/procstat"
	"github.com/mirrormq/mirrormq/bench/report"
	"github.com/mirrormq/mirrormq/internal/host/launch"
)

// Command returns the load generator's command line, for `mirrormq bench`. The first argument is the default of the
// flag --binary, which names the mirrormq program to start.
func Command(binary string, find Finder) *cli.Command {
	return &cli.Command{
		Name:  "bench",
		Usage: "measure a broker: throughput, latency, quorums, memory, disk",
		Description: "The commands run, latency and quorums measure the brokers at --url or MIRRORMQ_URL, or else\n" +
			"this machine's broker. If none is named and none runs, or with a flag such as --brokers, they\n" +
			"start their own. They verify that each message arrives once, in order, intact.\n\n" +
			"Examples:\n" +
			"   mirrormq bench run  # 2 publishers, 2 consumers, 1 KiB, quorum queue\n" +
			"   mirrormq bench run --url amqp://guest:guest@127.0.0.1:5672/ --pid $(pidof -s mirrormq)\n" +
			"   mirrormq bench latency --brokers 3 --duration 10s\n" +
			"   mirrormq bench quorums --html quorums.html\n" +
			"   mirrormq bench backlog --messages 1000000\n" +
			"   mirrormq bench compare --against rabbitmq,jetstream",
		Subcommands: []*cli.Command{
			runCommand(binary, find, "run", "measure throughput: publish and consume at full speed", throughput()),
			runCommand(binary, find, "latency", "measure latency: wait for each confirm", Latency()),
			quorumsCommand(binary, find),
			idleCommand(binary, find), backlogCommand(binary), longStreamCommand(binary), pinnedCommand(binary, find),
			compareCommand(binary), peerCommand(),
		},
	}
}

// brokerFlags returns the flags that select the broker to start.
func brokerFlags(binary string) []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "broker", Value: "mirrormq", Usage: "`KIND` of broker to start: " + strings.Join(peerNames, ", ")},
		&cli.StringFlag{Name: "binary", Value: binary, DefaultText: "this program", Usage: "`PATH` of the mirrormq program to start"},
		&cli.StringFlag{Name: "dir", Usage: "a started broker keeps its data below `DIR`", DefaultText: "the system's temporary directory"},
		&cli.BoolFlag{Name: "json", Usage: "print the report as JSON (durations in nanoseconds, sizes in bytes)"},
	}
}

// runningFlags returns the flags that name an already running broker.
func runningFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "url", Aliases: []string{"u"}, DefaultText: "$MIRRORMQ_URL", Usage: "the running broker's `URL`; separate several with commas"},
		&cli.IntSliceFlag{Name: "pid", Usage: "measure the CPU time and memory of the process `PID`, the running broker; repeat for each broker"},
		&cli.StringFlag{Name: "data", Usage: "measure the size of `DIR`, the data directory of the running broker"},
	}
}

// withTarget calls the callback with the brokers that the command line selects. It starts them if necessary. Running
// brokers can be measured only with the flags in needed.
func withTarget(c *cli.Context, find Finder, needed []string, do func(target Target, dataDir string) error) error {
	cluster, err := find(c)
	if err != nil {
		return err
	}
	if cluster != nil {
		for _, flag := range needed {
			if !c.IsSet(flag) {
				return fmt.Errorf("bench: %s needs --%s to measure a running broker; or start one with --broker mirrormq", c.Command.Name, flag)
			}
		}
		err := withRunning(c, cluster, func(target Target) error { return do(target, c.String("data")) })
		if err != nil || c.String("data") == "" {
			return err
		}
		return showDataSize(c)
	}
	peer, err := peerOf(c.String("broker"), c.String("binary"))
	if err != nil {
		return err
	}
	brokers, delay := max(c.Int("brokers"), 1), c.Duration("delay")
	if delay != 0 && (delay < 0 || delay > maxDelay || brokers < 2 || !peer.isBuild()) {
		return fmt.Errorf("bench: --delay takes a time from 0 to %s, and needs several --brokers of mirrormq", maxDelay)
	}
	return peer.withBrokers(c.Context, launch.Config{Dir: c.String("dir")}, brokers, delay, func(cluster *launch.Cluster, target Target) error {
		return do(target, cluster.Brokers[0].Config.DataDir())
	})
}

// withRunning calls the callback with those of a user's brokers that answer. It first says which they are.
func withRunning(c *cli.Context, cluster *Cluster, do func(Target) error) error {
	target, absent, err := cluster.target(c.Context, c.IntSlice("pid"))
	if err != nil {
		return err
	}
	if c.IsSet("ack-quorum") && !target.isMirrorMQ() {
		return fmt.Errorf("bench: --ack-quorum needs MirrorMQ, but the broker at %s is %s", target.setup.Addresses[0], target.setup.Product)
	}
	for _, reason := range absent {
		fmt.Fprintln(c.App.ErrWriter, "bench: note:", reason)
	}
	fmt.Fprintf(c.App.ErrWriter, "bench: measuring %s at %s\n", cmp.Or(target.setup.Product, "the broker"), strings.Join(target.setup.Addresses, " "))
	return do(target)
}

// showDataSize prints the size of --data after a run. It uses standard error, so that --json stays one document.
func showDataSize(c *cli.Context) error {
	size, err := directorySize(c.String("data"))
	if err != nil {
		return fmt.Errorf("bench: --data: %w", err)
	}
	_, err = fmt.Fprintf(c.App.ErrWriter, "the data directory holds %s\n", procstat.MiB(size))
	return err
}

// reporter is implemented by every scenario's report.
type reporter interface{ Write(io.Writer) error }

// hasReport reports whether a run with this error has finished its measurement.
func hasReport(err error) bool {
	return err == nil || errors.Is(err, errVerification) || errors.Is(err, errLeftBehind)
}

// show prints the report, even if the run failed verification.
func show(c *cli.Context, report reporter, err error) error {
	if !hasReport(err) {
		return err
	}
	if c.Bool("json") {
		encoder := json.NewEncoder(c.App.Writer)
		encoder.SetIndent("", "  ")
		return errors.Join(err, encoder.Encode(report))
	}
	return errors.Join(err, report.Write(c.App.Writer))
}

func runCommand(binary string, find Finder, name, usage string, s Scenario) *cli.Command {
	flags := []cli.Flag{
		&cli.IntFlag{Name: "brokers", Value: 1, Usage: "start a cluster of this many brokers"},
		&cli.DurationFlag{Name: "delay", Usage: "put this round-trip time between the started brokers"},
		htmlFlag(),
	}
	return &cli.Command{
		Name: name, Usage: usage,
		Flags: slices.Concat(brokerFlags(binary), flags, runningFlags(), scenarioFlags(&s)),
		Action: func(c *cli.Context) error {
			if err := errors.Join(apply(c, &s), checkFiles(c, "html")); err != nil {
				return err
			}
			if err := s.validate(); err != nil { // Fail before starting a broker.
				return err
			}
			document := newDocument()
			return withTarget(c, find, nil, func(target Target, _ string) error {
				result, err := Run(c.Context, target, s)
				if !hasReport(err) {
					return err
				}
				document.Comparisons = []report.Comparison{{Scenario: s.Name, What: s.describeLoad(), Reports: [][]report.Report{{result}}}}
				return errors.Join(show(c, result, err), toFile(c.String("html"), os.O_TRUNC, document.WriteHTML))
			})
		},
	}
}

func idleCommand(binary string, find Finder) *cli.Command {
	return &cli.Command{
		Name: "idle", Usage: "open idle connections and measure the broker's memory",
		Flags: append(append(brokerFlags(binary), runningFlags()...),
			&cli.IntFlag{Name: "connections", Value: 10_000, Usage: "connections to open"},
			&cli.IntFlag{Name: "channels", Value: 0, Usage: "channels to open on each connection"},
			&cli.DurationFlag{Name: "settle", Value: 5 * time.Second, Usage: "time to wait before measuring"},
		),
		Action: func(c *cli.Context) error {
			if err := filesFor(c.Int("connections")); err != nil {
				return err
			}
			return withTarget(c, find, []string{"pid"}, func(target Target, _ string) error {
				report, err := idle(c.Context, target, c.Int("connections"), c.Int("channels"), c.Duration("settle"))
				return show(c, report, err)
			})
		},
	}
}

func backlogCommand(binary string) *cli.Command {
	return &cli.Command{
		Name: "backlog", Usage: "fill a queue, restart the broker, drain the queue",
		Flags: append(brokerFlags(binary),
			driverFlag(),
			&cli.IntFlag{Name: "messages", Value: 1_000_000, Usage: "messages to leave waiting"},
			bodySizeFlag(),
			&cli.StringFlag{Name: "queue-type", Value: "quorum", Usage: "x-queue-type argument; empty for none"},
			&cli.BoolFlag{Name: "kill", Usage: "kill the broker (SIGKILL) instead of stopping it"},
		),
		Action: func(c *cli.Context) error {
			peer, err := peerOf(c.String("broker"), c.String("binary"))
			if err != nil {
				return err
			}
			size, err := parseSize(c.String("size"))
			if err != nil {
				return err
			}
			return inDirectory(c.String("dir"), func(own string) error {
				report, err := backlog(c.Context, peer, launch.Config{Dir: own, EndsWithParent: true}, backlogOptions{
					Messages: c.Int("messages"), Size: size, QueueType: c.String("queue-type"), Kill: c.Bool("kill"),
					Driver: drivers[c.String("driver")],
				})
				return show(c, report, err)
			})
		},
	}
}

func pinnedCommand(binary string, find Finder) *cli.Command {
	s := throughput()
	return &cli.Command{
		Name: "pinned", Usage: "measure disk use while one old message is held",
		Flags: append(append(brokerFlags(binary), runningFlags()...),
			driverFlag(),
			&cli.Int64Flag{Name: "bytes", Value: 5 << 30, Usage: "bytes of bodies to publish and consume while the message is held"},
			bodySizeFlag(),
			&cli.StringFlag{Name: "queue-type", Value: s.QueueType, Usage: "x-queue-type argument; empty for none"},
			&cli.DurationFlag{Name: "settle", Value: 10 * time.Second, Usage: "time for the broker to clean up"},
		),
		Action: func(c *cli.Context) error {
			size, err := parseSize(c.String("size"))
			if err != nil {
				return err
			}
			s.Sizes, s.QueueType, s.Driver = fixed(size), c.String("queue-type"), drivers[c.String("driver")]
			return withTarget(c, find, []string{"data"}, func(target Target, dataDir string) error {
				report, err := pinned(c.Context, target, dataDir, c.Int64("bytes"), s, c.Duration("settle"))
				return show(c, report, err)
			})
		},
	}
}
