package serve

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/files"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/log"
)

// RecoverCommand returns the command "recover".
func RecoverCommand() *cli.Command {
	return &cli.Command{
		Name:      "recover",
		Usage:     "rebuild a cluster that has lost its majority",
		ArgsUsage: "[OTHER…]",
		Description: `A cluster that has lost the majority of its brokers confirms nothing. If the lost
brokers won't come back, a surviving broker can start a new cluster from its own
data. Stop the broker, run this command to change its data, and start it as before.
Other brokers then join with mirrormq serve --join and an empty data directory. The
old members are excluded for good; their data is not changed.

A single broker may lack messages that a majority confirmed, so choose the survivor
with the most data. To compare the survivors, save the output of --json on each of
them, and pass those files as arguments.

Examples:
   mirrormq recover --data /var/lib/mirrormq --json > b3.json       # on b3
   mirrormq recover --data /var/lib/mirrormq b3.json                # on b1`,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "data", Usage: "the stopped broker's data directory `DIR`"},
			&cli.StringFlag{Name: "name", Usage: "the broker's `NAME`, if its data directory doesn't record it"},
			&cli.StringFlag{Name: "backbone", Usage: "`ADDRESS` at which others will reach the broker: HOST:PORT", DefaultText: "as before"},
			&cli.StringFlag{Name: "confirm", Usage: "skip the prompt by giving the cluster's `NAME`"},
			&cli.BoolFlag{Name: "json", Usage: "print a summary of the broker's data, and change nothing"},
		},
		Action: recoverCluster,
	}
}

func recoverCluster(c *cli.Context) error {
	if c.String("data") == "" {
		return exit.Usagef("needs --data DIR, the data directory of a stopped broker")
	}
	if err := cmdline.Excludes(c, "json", "confirm", "backbone"); err != nil {
		return err
	}
	if c.Bool("json") && c.NArg() > 0 {
		return exit.Usagef("--json describes only this broker, and can't be combined with the file %q", c.Args().First())
	}
	if err := reviewRecovery(c); err != nil || c.Bool("json") {
		return err
	}
	s, err := openSurvivor(broker.OpenSurvivor, c.String("data"), c.String("name"))
	if err != nil {
		return err
	}
	defer func() { _ = s.Close() }()
	if err := s.Begin(c.String("backbone")); err != nil {
		return exit.Errorf(exit.Failure, "repair the cause and run this command again before you start the broker", "%w", err)
	}
	ui.Say(c, "%s is a cluster of its own now: start it as before, and let others join it with mirrormq serve --join", s.Broker)
	return nil
}

// reviewRecovery shows what the survivor has, and changes no file. Without --json, it fails unless the operator confirms.
func reviewRecovery(c *cli.Context) error {
	s, err := openSurvivor(broker.ReadSurvivor, c.String("data"), c.String("name"))
	if err != nil {
		return err
	}
	defer func() { _ = s.Close() }()
	if c.Bool("json") {
		return ui.PrintJSON(c.App.Writer, s)
	}
	others, err := readSurvivors(c.Args().Slice(), s)
	if err != nil {
		return err
	}
	if err := printSurvivors(c.App.ErrWriter, s, others); err != nil {
		return err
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

// readSurvivors reads the files that recover --json has written on other brokers.
func readSurvivors(paths []string, s *broker.Survivor) (others []*broker.Survivor, err error) {
	for _, path := range paths {
		file, err := files.OpenNamed("OTHER", path)
		if err != nil {
			return nil, err
		}
		other := new(broker.Survivor)
		err = json.NewDecoder(file).Decode(other)
		_ = file.Close()
		if mistyped, is := errors.AsType[*json.UnmarshalTypeError](err); is {
			err = errors.New("unexpected JSON " + mistyped.Value)
		}
		if err != nil {
			return nil, exit.Usagef("%s is not the output of mirrormq recover --json: %w", path, err)
		}
		if _, err := s.Lacks(other); err != nil {
			return nil, exit.Usagef("%s: %w", path, err)
		}
		others = append(others, other)
	}
	return others, nil
}

// printSurvivors prints the term and index of each broker's last entry in each group. It also prints
// what is lost if the survivor s continues alone.
func printSurvivors(w io.Writer, s *broker.Survivor, others []*broker.Survivor) error {
	p := &ui.Lines{W: w}
	header, rows := []string{"GROUP", "QUEUES", strings.ToUpper(s.Broker)}, [][]string{}
	for _, o := range others {
		header = append(header, strings.ToUpper(o.Broker))
	}
	var empty []string
	for i, g := range s.Groups {
		row := []string{fmt.Sprint(g.ID), fmt.Sprint(len(g.Queues)), positionOf(g)}
		if g.ID == 0 {
			row[1] = "-"
		}
		for _, o := range others {
			row = append(row, positionOf(o.Groups[i]))
		}
		rows = append(rows, row)
		if !g.Has {
			empty = append(empty, g.Queues...)
		}
	}
	p.Line("Last entry on each broker, as TERM/INDEX; higher means more data:")
	p.Line("")
	p.Table(header, rows)
	p.Line("")
	if len(empty) > 0 {
		const shown = 10
		slices.Sort(empty)
		more := ""
		if n := len(empty) - shown; n > 0 {
			more = fmt.Sprintf(" and %d more", n)
		}
		p.Line("%s has no replica of these queues, which will be empty: %s%s", s.Broker, ui.VisibleCell(strings.Join(empty[:min(len(empty), shown)], ", ")), more)
	}
	for _, o := range others {
		if lacks, _ := s.Lacks(o); len(lacks) > 0 {
			p.Line("%s has more data in %s: the part that %s lacks will be lost", o.Broker, groupsNamed(lacks), s.Broker)
		}
	}
	p.Line("Confirmed messages are lost if only other brokers have them. Exclusive queues and all other in-memory queues are gone.")
	return p.Err
}

func positionOf(g broker.SurvivingGroup) string {
	if !g.Has {
		return "no copy"
	}
	return fmt.Sprintf("%d/%d", g.Term, g.Index)
}

func groupsNamed(ids []uint32) string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = fmt.Sprint(id)
	}
	if len(ids) == 1 {
		return "group " + names[0]
	}
	return "groups " + strings.Join(names, ", ")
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
	case errors.Is(err, log.ErrDamaged):
		return nil, exit.Errorf(exit.Damaged, "choose another broker", "%w", err)
	case err != nil:
		return nil, exit.Errorf(exit.Failure, "", "%w", err)
	}
	return s, nil
}
