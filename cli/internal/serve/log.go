package serve

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/files"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
	"github.com/mirrormq/mirrormq/internal/text/bytesize"
	"github.com/mirrormq/mirrormq/log"
)

// LogCommand returns the command "log".
func LogCommand() *cli.Command {
	return &cli.Command{
		Name:  "log",
		Usage: "read the write-ahead log of a stopped broker",
		Subcommands: []*cli.Command{{
			Name: "inspect", Usage: "list every record", ArgsUsage: "DIR",
			Description: `DIR is the data directory of a stopped broker. Nothing in it is changed.

Examples:
   mirrormq log inspect ./data
   mirrormq log inspect ./data --group 1 --json | tail`,
			Flags: []cli.Flag{
				&cli.Int64Flag{Name: "group", Value: -1, DefaultText: "all", Usage: "only records of group `ID`"},
				&cli.BoolFlag{Name: "json", Usage: "print one JSON object per line"},
			},
			Action: logInspect,
		}, {
			Name: "verify", Usage: "check every checksum", ArgsUsage: "DIR",
			Description: `DIR is the data directory of a stopped broker. Nothing in it is changed. A torn tail
does not count as damage: it was never confirmed, and is cut off at the next start.
The files of streams are checked up to the last checkpoint, since the log rewrites the rest.
Exit code 9 means that confirmed data is damaged.

Examples:
   mirrormq log verify ./data`,
			Flags:  []cli.Flag{&cli.BoolFlag{Name: "json", Usage: "print the result as JSON"}},
			Action: logVerify,
		}},
	}
}

// logDirectory returns the log directory that the command's argument refers to.
func logDirectory(c *cli.Context) (string, error) {
	args, err := cmdline.Positional(c, "a data directory")
	if err != nil {
		return "", err
	}
	info, err := os.Stat(args[0])
	if err != nil {
		return "", exit.Errorf(exit.NotFound, "", "%w", err)
	}
	if !info.IsDir() {
		return "", exit.Errorf(exit.Usage, "name the directory that was passed to mirrormq serve --data", "%s is not a directory", args[0])
	}
	// The broker keeps its log in a subdirectory of the --data directory.
	if inner := filepath.Join(args[0], "log"); files.IsDirectory(inner) {
		return inner, nil
	}
	if one := brokerBelow(args[0]); one != "" {
		return "", exit.Errorf(exit.Usage, "name one: "+c.Command.HelpName+" "+ui.ShellWord(one), "%s has the data of several brokers", args[0])
	}
	return args[0], nil
}

// brokerBelow returns the first broker directory that "mirrormq cluster" has created in the given
// directory. It returns "" if there is none, or if the given directory itself belongs to a broker.
func brokerBelow(data string) string {
	logs, _ := filepath.Glob(filepath.Join(data, "*", "log", "wal")) // Fails only for a bad pattern, which matches nothing.
	if len(logs) == 0 || files.IsDirectory(filepath.Join(data, "log")) {
		return ""
	}
	return filepath.Dir(filepath.Dir(logs[0]))
}

// logError adds an exit code and a hint to an error from package log.
func logError(err error) error {
	var damaged *log.DamagedError
	switch {
	case errors.Is(err, log.ErrLocked):
		return exit.Errorf(exit.Failure, "stop the broker first, or look at a copy", "%w", err)
	case errors.As(err, &damaged):
		return exit.Errorf(exit.Damaged, damagedHint, "%w", err)
	case errors.Is(err, broker.ErrStreamsMissing):
		return exit.Errorf(exit.Damaged, damageHint(err), "%w", err)
	case errors.Is(err, os.ErrNotExist):
		return exit.Errorf(exit.NotFound, "name the directory that was passed to mirrormq serve --data", "%w", err)
	}
	return err
}

const damagedHint = "keep this directory; if its mirrors are sound, start the broker with an empty --data directory and refill it with mirrormq replace; " +
	`otherwise save its sound messages with mirrormq recover, or restore a copy of the directory: see "The log is damaged" under "Troubleshooting" in the manual`

const repairHint = "start the broker: it repairs most damage, or sets only the damaged messages aside. If it refuses to start, " + damagedHint

const damagedStreamHint = "keep these files, and start the broker: it repairs what it can when a reader gets there, and mirrormq status then shows any gap"

// recordView is a record as JSON.
type recordView struct {
	File   string        `json:"file"`
	Offset int64         `json:"offset"`
	Kind   string        `json:"kind"`
	Group  entry.GroupID `json:"group"`
	Term   uint64        `json:"term,omitempty"`
	Index  uint64        `json:"index,omitempty"`
	Vote   uint64        `json:"vote,omitempty"`
	Commit uint64        `json:"commit,omitempty"`
	Size   int           `json:"size"`
}

func logInspect(c *cli.Context) error {
	dir, err := logDirectory(c)
	if err != nil {
		return err
	}
	group, asJSON := c.Int64("group"), c.Bool("json")
	w := bufio.NewWriterSize(c.App.Writer, 64<<10)
	encoder := json.NewEncoder(w)
	err = log.Inspect(dir, func(r log.RecordInfo) error {
		if c.Context.Err() != nil {
			return c.Context.Err()
		}
		if group >= 0 && int64(r.Group) != group {
			return nil
		}
		if asJSON {
			v := recordView{r.File, r.Offset, r.Kind, r.Group, r.Term, r.Index, r.HardState.Vote, r.HardState.Commit, r.Size}
			if v.Term == 0 {
				v.Term = r.HardState.Term
			}
			return encoder.Encode(v)
		}
		return printRecord(w, &r)
	})
	return errors.Join(w.Flush(), logError(err))
}

// printRecord prints one line. The columns have fixed widths, because a log may hold millions of
// records and they are printed as they are read.
func printRecord(w *bufio.Writer, r *log.RecordInfo) error {
	what := fmt.Sprintf("%d/%d", r.Term, r.Index)
	if r.HardState != (log.HardState{}) {
		what = fmt.Sprintf("term %d, vote %x, commit %d", r.HardState.Term, r.HardState.Vote, r.HardState.Commit)
	}
	_, err := fmt.Fprintf(w, "%s:%-10d  group %-10d  %-9s  %-20s  %d bytes\n", r.File, r.Offset, r.Group, r.Kind, what, r.Size)
	return err
}

// reportView is a log.Report as JSON.
type reportView struct {
	Segments       int      `json:"segments"`
	Records        int      `json:"records"`
	Checkpoints    int      `json:"checkpoints"`
	Bytes          int64    `json:"bytes"`
	TornBytes      int64    `json:"torn_bytes"`
	Damaged        []string `json:"damaged"`
	StreamSegments int      `json:"stream_segments"`
	StreamBytes    int64    `json:"stream_bytes"`
	StreamsAbsent  int      `json:"stream_segments_absent"`
}

func logVerify(c *cli.Context) error {
	dir, err := logDirectory(c)
	if err != nil {
		return err
	}
	report, err := log.Verify(dir)
	if err != nil {
		return logError(err)
	}
	data, hint := filepath.Join(dir, ".."), repairHint
	streams, err := broker.VerifyStreams(data, report.States)
	if err != nil {
		return logError(err)
	}
	if len(report.Damaged) == 0 {
		dir, hint = data, damagedStreamHint
	}
	report.Damaged = append(report.Damaged, streams.Damaged...)
	if err := printReport(c, &report, &streams); err != nil {
		return err
	}
	if n := len(report.Damaged); n > 0 {
		return exit.Errorf(exit.Damaged, hint, "%s is damaged in %s", dir, ui.Plural(n, "place"))
	}
	return nil
}

func printReport(c *cli.Context, r *log.Report, streams *streamfiles.Report) error {
	if c.Bool("json") {
		v := reportView{r.Segments, r.Records, r.Checkpoints, r.Bytes, r.TornBytes, []string{}, streams.Segments, streams.Bytes, streams.Absent}
		for _, d := range r.Damaged {
			v.Damaged = append(v.Damaged, d.Error())
		}
		return ui.PrintJSON(c.App.Writer, v)
	}
	p := &ui.Lines{W: c.App.Writer}
	p.Line("%s, %s, %s, %s", ui.Plural(r.Segments, "segment"), ui.Plural(r.Records, "record"),
		ui.Plural(r.Checkpoints, "checkpoint"), bytesize.Format(r.Bytes))
	if r.TornBytes > 0 {
		p.Line("%s after the last whole record will be cut off at the next start (preallocated space, or data that was never confirmed)", ui.Plural(r.TornBytes, "byte"))
	}
	if streams.Segments > 0 {
		p.Line("streams: %s, %s", ui.Plural(streams.Segments, "segment"), bytesize.Format(streams.Bytes))
	}
	if streams.Absent > 0 {
		p.Line("streams: %s absent, which retention or a deletion after the last checkpoint can explain", ui.Plural(streams.Absent, "old segment"))
	}
	for _, d := range r.Damaged {
		p.Line("%v", d)
	}
	if len(r.Damaged) == 0 {
		p.Line("every checksum is right")
	}
	return p.Err
}
