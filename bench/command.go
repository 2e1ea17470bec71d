package bench

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/bench/procstat"
	"github.com/mirrormq/mirrormq/internal/host/launch"
)

// Command returns the load generator's command line, for `mirrormq bench`. The argument is the default of the
// flag --binary, which names the mirrormq program to start.
func Command(binary string) *cli.Command {
	return &cli.Command{
		Name:  "bench",
		Usage: "measure a broker: throughput, latency, memory, restart, disk",
		Description: "Each scenario starts a broker of its own (--broker mirrormq or rabbitmq), or uses\n" +
			"the running one at --url. It verifies that each message arrives once, in order, intact.\n\n" +
			"Examples:\n" +
			"   mirrormq bench run  # 2 publishers, 2 consumers, 1 KiB, quorum queue\n" +
			"   mirrormq bench run --url amqp://guest:guest@127.0.0.1:5672/ --pid $(pidof -s mirrormq)\n" +
			"   mirrormq bench latency --duration 10s\n" +
			"   mirrormq bench backlog --messages 1000000\n" +
			"   mirrormq bench compare --against rabbitmq,jetstream",
		Subcommands: []*cli.Command{
			runCommand(binary, "run", "measure throughput: publish and consume at full speed", throughput()),
			runCommand(binary, "latency", "measure latency: wait for each confirm", Latency()),
			idleCommand(binary), backlogCommand(binary), longStreamCommand(binary), pinnedCommand(binary),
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
		&cli.StringFlag{Name: "url", Usage: "use the running broker at this URL instead of starting one; for a cluster, separate URLs with commas"},
		&cli.IntSliceFlag{Name: "pid", Usage: "measure the CPU time and memory of the process `PID`, the broker at --url; repeat for each broker"},
		&cli.StringFlag{Name: "data", Usage: "measure the size of `DIR`, the data directory of the broker at --url"},
	}
}

// withTarget calls the callback with the broker that the flags select. It starts that broker if
// necessary.
func withTarget(c *cli.Context, do func(target Target, dataDir string) error) error {
	if urls := c.String("url"); urls != "" {
		target := Target{Name: "broker", URLs: strings.Split(urls, ","), PIDs: c.IntSlice("pid")}
		if err := target.check(); err != nil {
			return fmt.Errorf("bench: running broker (--url, --pid): %w", err)
		}
		if err := do(target, c.String("data")); err != nil || c.String("data") == "" {
			return err
		}
		return showDataSize(c)
	}
	peer, err := peerOf(c.String("broker"), c.String("binary"))
	if err != nil {
		return err
	}
	return withCluster(c.Context, peer.Program, launch.Config{Dir: c.String("dir")}, max(c.Int("brokers"), 1), func(cluster *launch.Cluster) error {
		return do(peer.target(cluster), cluster.Brokers[0].Config.DataDir())
	})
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

// show prints the report, even if the run failed verification.
func show(c *cli.Context, report reporter, err error) error {
	if err != nil && !errors.Is(err, errVerification) {
		return err
	}
	if c.Bool("json") {
		encoder := json.NewEncoder(c.App.Writer)
		encoder.SetIndent("", "  ")
		return errors.Join(err, encoder.Encode(report))
	}
	return errors.Join(err, report.Write(c.App.Writer))
}

func runCommand(binary, name, usage string, s Scenario) *cli.Command {
	flags := append(brokerFlags(binary), &cli.IntFlag{Name: "brokers", Value: 1, Usage: "number of brokers to start as a cluster"})
	return &cli.Command{
		Name: name, Usage: usage,
		Flags: append(append(flags, runningFlags()...), scenarioFlags(&s)...),
		Action: func(c *cli.Context) error {
			if err := apply(c, &s); err != nil {
				return err
			}
			if err := s.validate(); err != nil { // Fail before starting a broker.
				return err
			}
			return withTarget(c, func(target Target, _ string) error {
				report, err := Run(c.Context, target, s)
				return show(c, report, err)
			})
		},
	}
}

func idleCommand(binary string) *cli.Command {
	return &cli.Command{
		Name: "idle", Usage: "open idle connections and measure the broker's memory",
		Flags: append(append(brokerFlags(binary), runningFlags()...),
			&cli.IntFlag{Name: "connections", Value: 10_000, Usage: "connections to open"},
			&cli.IntFlag{Name: "channels", Value: 0, Usage: "channels to open on each connection"},
			&cli.DurationFlag{Name: "settle", Value: 5 * time.Second, Usage: "time to wait before measuring"},
		),
		Action: func(c *cli.Context) error {
			if c.String("url") != "" && !c.IsSet("pid") {
				return errors.New("bench: idle measures the broker's memory: give --pid with --url")
			}
			if err := filesFor(c.Int("connections")); err != nil {
				return err
			}
			return withTarget(c, func(target Target, _ string) error {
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
				report, err := backlog(c.Context, peer, launch.Config{Dir: own}, backlogOptions{
					Messages: c.Int("messages"), Size: size, QueueType: c.String("queue-type"), Kill: c.Bool("kill"),
					Driver: drivers[c.String("driver")],
				})
				return show(c, report, err)
			})
		},
	}
}

func pinnedCommand(binary string) *cli.Command {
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
			if c.String("url") != "" && c.String("data") == "" {
				return errors.New("bench: pinned measures the data directory: give --data with --url")
			}
			size, err := parseSize(c.String("size"))
			if err != nil {
				return err
			}
			s.Sizes, s.QueueType, s.Driver = fixed(size), c.String("queue-type"), drivers[c.String("driver")]
			return withTarget(c, func(target Target, dataDir string) error {
				report, err := pinned(c.Context, target, dataDir, c.Int64("bytes"), s, c.Duration("settle"))
				return show(c, report, err)
			})
		},
	}
}
