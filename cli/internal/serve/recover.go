package serve

import (
	"bufio"
	"encoding/json"
	"errors"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/files"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/log"
)

// RecoverCommand returns the command "recover". The argument is its action without --data, for a running cluster.
func RecoverCommand(running cli.ActionFunc) *cli.Command {
	return &cli.Command{
		Name:      "recover",
		Usage:     "go on after a group or the cluster has lost its majority",
		ArgsUsage: "[OTHER…]",
		Description: `While most brokers run, the command lets each group without a majority go on from
its most complete replica. It shows what may be missing, and asks. The other groups
keep working. The lost brokers rejoin once they start with empty data directories.

If most brokers are lost, stop the survivors, and give one's directory as --data. It
becomes a new cluster: start it as before, and let others join it with mirrormq serve
--join. Give the other survivors' directories, or copies of them, as arguments: each
group is taken from the most complete one. An argument may also be the output of
--data DIR --json on another survivor, which only shows whether that one has more.

Examples:
   mirrormq recover --url 10.0.0.7 --dry-run
   mirrormq recover --data /var/lib/mirrormq /mnt/b3`,
		Flags: api.SlowFlags(30*time.Second, // The API responds within 20 seconds.
			&cli.BoolFlag{Name: "dry-run", Usage: "only show what may be missing"},
			&cli.BoolFlag{Name: "force", Usage: "go on although brokers that are down, or other directories, may have more"},
			&cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Usage: "don't ask for confirmation; with --data, use --confirm"},
			&cli.StringFlag{Name: "data", Usage: "the stopped broker's data directory `DIR`"},
			&cli.StringFlag{Name: "name", Usage: "the broker's `NAME`, if its data directory doesn't record it"},
			&cli.StringFlag{Name: "backbone", Usage: "`ADDRESS` at which others will reach the broker: HOST:PORT", DefaultText: "as before"},
			&cli.StringFlag{Name: "confirm", Usage: "skip the prompt by giving the cluster's `NAME`"}),
		Action: func(c *cli.Context) error {
			if err := checkRecoverFlags(c); err != nil {
				return err
			}
			if c.IsSet("data") {
				return recoverCluster(c)
			}
			return running(c)
		},
	}
}

func checkRecoverFlags(c *cli.Context) error {
	if err := cmdline.NotEmpty(c, "data"); err != nil {
		return err
	}
	if !c.IsSet("data") {
		if c.NArg() > 0 {
			return exit.Usagef("%q needs --data DIR, the data directory of a stopped broker", c.Args().First())
		}
		return cmdline.OnlyIf(c, false, "--data", "name", "backbone", "confirm")
	}
	if c.Bool("json") && c.NArg() > 0 {
		return exit.Usagef("--json describes only this broker, and can't be combined with the file %q", c.Args().First())
	}
	if err := cmdline.Excludes(c, "data", "url", "api", "timeout", "yes"); err != nil {
		return err
	}
	return cmdline.Excludes(c, "json", "confirm", "backbone")
}

// otherSurvivor is an argument of the command. Only a directory has data to take.
type otherSurvivor struct {
	*broker.Survivor
	isDirectory bool
}

func recoverCluster(c *cli.Context) error {
	others, err := readSurvivors(c.Args().Slice())
	defer func() {
		for _, o := range others {
			if o.isDirectory {
				_ = o.Close()
			}
		}
	}()
	if err != nil {
		return err
	}
	if err := reviewRecovery(c, others); err != nil || c.Bool("json") || c.Bool("dry-run") {
		return err
	}
	s, err := openSurvivor(broker.OpenSurvivor, c.String("data"), c.String("name"))
	if err != nil {
		return err
	}
	defer func() { _ = s.Close() }()
	for _, o := range others {
		if !o.isDirectory {
			continue
		}
		if err := s.Adopt(o.Survivor); err != nil {
			return exit.Errorf(exit.Failure, "repair the cause and run this command again before you start the broker", "%w", err)
		}
	}
	if err := s.Begin(c.String("backbone")); err != nil {
		return exit.Errorf(exit.Failure, "repair the cause and run this command again, without other survivors, before you start the broker", "%w", err)
	}
	ui.Say(c, "%s is a cluster of its own now: start it as before, and let others join it with mirrormq serve --join", s.Broker)
	return nil
}

// reviewRecovery shows what the survivors have, and changes no file. Without --json or --dry-run, it fails unless the
// operator confirms.
func reviewRecovery(c *cli.Context, others []otherSurvivor) error {
	s, err := openSurvivor(broker.ReadSurvivor, c.String("data"), c.String("name"))
	if err != nil {
		return err
	}
	defer func() { _ = s.Close() }()
	if c.Bool("json") {
		return ui.PrintJSON(c.App.Writer, s)
	}
	r := review{s, others}
	if err := r.checkCluster(); err != nil {
		return err
	}
	if err := r.print(c.App.ErrWriter); err != nil {
		return err
	}
	if err := r.checkLoss(); err != nil && !c.Bool("force") {
		if !c.Bool("dry-run") {
			return err
		}
		ui.Say(c, "The recovery needs --force: %v.", err)
	}
	if c.Bool("dry-run") {
		return nil
	}
	answer := c.String("confirm")
	if answer == "" {
		ui.Say(c, "To continue with %s alone, type the name of the old cluster, %s:", s.Broker, s.Cluster)
		answer, _ = files.Await(c.Context, func() (string, error) { return bufio.NewReader(c.App.Reader).ReadString('\n') })
	}
	if strings.TrimSpace(answer) != s.Cluster {
		return exit.Errorf(exit.Refused, "the cluster's name is "+s.Cluster, "%q is not the cluster's name; nothing was changed", strings.TrimSpace(answer))
	}
	return nil
}

// readSurvivors opens data directories, and reads the files that recover --json has written. The caller must close the
// directories, also after an error.
func readSurvivors(paths []string) (others []otherSurvivor, err error) {
	for _, path := range paths {
		var other otherSurvivor
		if info, statErr := os.Stat(path); statErr == nil && info.IsDir() {
			other.isDirectory = true
			other.Survivor, err = openSurvivor(broker.ReadSurvivor, path, "")
		} else {
			other.Survivor, err = readSummary(path)
		}
		if err != nil {
			return others, err
		}
		others = append(others, other)
	}
	return others, nil
}

func readSummary(path string) (*broker.Survivor, error) {
	file, err := files.OpenNamed("OTHER", path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()
	other := new(broker.Survivor)
	err = json.NewDecoder(file).Decode(other)
	if mistyped, is := errors.AsType[*json.UnmarshalTypeError](err); is {
		err = errors.New("unexpected JSON " + mistyped.Value)
	}
	if err != nil {
		return nil, exit.Usagef("%s is not the output of mirrormq recover --json: %w", path, err)
	}
	return other, nil
}

// openSurvivor calls broker.OpenSurvivor or broker.ReadSurvivor, and explains its errors.
func openSurvivor(open func(data, name string) (*broker.Survivor, error), data, name string) (*broker.Survivor, error) {
	if one := brokerBelow(data); one != "" {
		return nil, exit.Usagef("%s has the data of several brokers: name one, as --data %s", data, one)
	}
	s, err := open(data, name)
	switch {
	case errors.Is(err, log.ErrLocked):
		return nil, exit.Errorf(exit.Failure, "", "the broker is running: stop it first: %w", err)
	case errors.Is(err, broker.ErrStreamsMissing):
		return nil, exit.Errorf(exit.Damaged, damageHint(err), "%w", err)
	case errors.Is(err, log.ErrDamaged):
		return nil, exit.Errorf(exit.Damaged, "choose another broker", "%w", err)
	case err != nil:
		return nil, exit.Errorf(exit.Failure, "", "%w", err)
	}
	return s, nil
}
