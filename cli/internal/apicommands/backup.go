package apicommands

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/brokerurl"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/files"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/text/bytesize"
)

// streamSilence is the default idle timeout of a backup or a restore.
const streamSilence = 5 * time.Minute

// gapsSuffix extends the name of a backup with gaps, if the file exists already.
const gapsSuffix = ".with-gaps"

// BackupCommand returns the command "backup".
func BackupCommand() *cli.Command {
	return &cli.Command{
		Name:      "backup",
		Usage:     "copy a running cluster to a file",
		ArgsUsage: "FILE",
		Description: `The backup holds the vhosts, users with their password hashes, permissions,
exchanges, bindings, and the durable queues with their messages. Clients keep
working meanwhile. Each queue is copied as it was at one moment, and includes the
messages confirmed before then. Unacknowledged messages are restored as ready.
Exclusive and other in-memory queues are left out.

FILE appears only when it is complete. Use - for standard output. A backup contains
the clients' messages, so protect it like the brokers' disks. --check lists the
contents of a file, and exits with code 9 if the file is damaged or incomplete.

If no running copy can read some messages, the backup saves the rest, names what it
lacks, and exits with code 9. If FILE exists, it writes FILE.with-gaps instead.

Examples:
   mirrormq backup monday.backup
   mirrormq backup --vhost / --queue orders orders.backup
   mirrormq backup - | gzip > monday.backup.gz
   mirrormq backup --check monday.backup`,
		Flags: streamFlags(
			&cli.StringFlag{Name: "vhost", Usage: "back up only `VHOST`, without users"},
			&cli.StringFlag{Name: "queue", Usage: "back up only `QUEUE`, with its exchanges and bindings; --vhost defaults to /"},
			&cli.BoolFlag{Name: "check", Usage: "verify FILE, without contacting a broker"},
		),
		Action: cmdline.WithArgument("a file, or - for standard output", func(c *cli.Context, path string) error {
			switch err := cmdline.Excludes(c, "check", "vhost", "queue", "url", "api", "timeout"); {
			case err != nil:
				return err
			case c.Bool("check"):
				return checkBackup(c, path)
			case path == "-" && c.Bool("json"):
				return exit.Usagef("--json: the backup already goes to standard output")
			case path == "-" && ui.IsTerminal(c.App.Writer):
				return exit.Usagef("a backup can't be written to a terminal: name a file")
			}
			return makeBackup(c, path)
		}),
	}
}

// streamFlags returns the flags of streaming commands, whose --timeout is an idle timeout.
func streamFlags(more ...cli.Flag) []cli.Flag {
	flags := api.SlowFlags(streamSilence, more...)
	for _, f := range flags {
		if d, is := f.(*cli.DurationFlag); is {
			d.Usage = "give up when no data is transferred for `TIME`"
		}
	}
	return flags
}

// selectedPart returns the query parameters for --vhost and --queue.
func selectedPart(c *cli.Context) (url.Values, error) {
	if err := cmdline.NotEmpty(c, "vhost", "queue"); err != nil {
		return nil, err
	}
	part := url.Values{}
	if c.IsSet("queue") {
		part.Set("queue", c.String("queue"))
	} else if !c.IsSet("vhost") {
		return part, nil
	}
	vhost, err := brokerurl.VhostOf(c)
	part.Set("vhost", vhost)
	return part, err
}

func makeBackup(c *cli.Context, path string) error {
	if path == "-" {
		summary, err := receiveBackup(c, c.App.Writer)
		if err != nil {
			return err
		}
		return reportGaps(c, "the backup", summary)
	}
	var summary *backupfile.Summary
	write := func(file io.Writer) (err error) {
		summary, err = receiveBackup(c, file)
		return err
	}
	name := func(target string) string {
		if _, err := os.Stat(target); summary.IsComplete() || errors.Is(err, fs.ErrNotExist) {
			return target
		}
		path = target + gapsSuffix // The earlier backup may have the last replica of the missing messages.
		return path
	}
	if err := files.WriteAndName(path, write, name); err != nil {
		return err
	}
	if err := ui.Report(c, summary, "%s: %s", path, inWords(summary)); err != nil {
		return err
	}
	return reportGaps(c, path, summary)
}

// reportGaps names the messages that a backup lacks, and returns an error if there are any.
func reportGaps(c *cli.Context, path string, s *backupfile.Summary) error {
	if s.IsComplete() {
		return nil
	}
	warnOfGaps(c, s.Gaps)
	for _, loss := range s.SetAside {
		ui.Say(c, "warning: %v", loss)
	}
	hint := "it can be restored, but keep the earlier backups: they may have the missing messages"
	if len(s.SetAside) > 0 {
		hint += ". Once you have dealt with a loss, delete the file that its warning names"
	}
	return exit.Errorf(exit.Damaged, hint, "%s has all messages except %s", path, missingFrom(s))
}

// missingFrom lists all that a backup lacks. It sums nothing, because Damaged and SetAside may count the same message.
func missingFrom(s *backupfile.Summary) string {
	var missing []string
	for _, q := range s.Damaged {
		missing = append(missing, fmt.Sprintf("%s of queue %q in vhost %q", ui.Plural(q.Messages, "damaged message"), q.Name, q.Vhost))
	}
	if len(s.Gaps) > 0 {
		missing = append(missing, ui.Plural(len(s.Gaps), "gap")+" in its streams")
	}
	if len(s.SetAside) > 0 {
		missing = append(missing, "the earlier losses that the warnings name")
	}
	return strings.Join(missing, ", ")
}

func warnOfGaps(c *cli.Context, gaps apitypes.StreamGaps) {
	for _, gap := range gaps {
		ui.Say(c, "warning: %v", gap)
	}
}

// inWords describes the contents of a backup.
func inWords(s *backupfile.Summary) string {
	text := ui.Plural(s.Messages, "message") + " in " + ui.Plural(len(s.Queues), "queue") + ", " + bytesize.Format(s.Size) + devicesInWords(s.Sessions, s.Retained)
	if s.LeftOut > 0 {
		text += "; left out, because they last only as long as a connection or a broker: " + ui.Plural(s.LeftOut, "queue")
	}
	return text
}

func devicesInWords(sessions, retained int) string {
	if sessions+retained == 0 {
		return ""
	}
	return "; " + ui.Plural(sessions, "MQTT session") + " and " + ui.Plural(retained, "retained message")
}

// receiveBackup requests a backup from a broker, and verifies it while copying it to w.
func receiveBackup(c *cli.Context, w io.Writer) (summary *backupfile.Summary, err error) {
	ctx, moved, stop := withIdleTimeout(c)
	defer stop()
	query, err := selectedPart(c)
	if err != nil {
		return nil, err
	}
	query.Set("gaps", "true")
	path := "backup?" + query.Encode()
	err = api.TryEach(ctx, c, func(ctx context.Context, a *api.Client) error {
		answer, err := a.Send(ctx, http.MethodGet, path, nil, 0)
		if err != nil {
			return causeOr(ctx, err)
		}
		defer func() { _ = answer.Body.Close() }()
		if answer.StatusCode != http.StatusOK {
			text, _ := io.ReadAll(io.LimitReader(answer.Body, api.MaxAnswer)) // If the read fails, the status is enough.
			return refusedBackup(a, answer, text)
		}
		out := bufio.NewWriterSize(w, 256<<10)
		summary, err = summarize(c, io.TeeReader(&activityReader{r: answer.Body, touch: moved}, out))
		// io.TeeReader reports a write error as a read error. A bufio.Writer repeats its first error.
		if writing := out.Flush(); writing != nil {
			return writing
		}
		switch {
		case errors.Is(err, backupfile.ErrBroken):
			return exit.Errorf(exit.Failure, "", "%s: %w", a.Host(), err)
		case err != nil:
			return causeOr(ctx, exit.Errorf(exit.Connect, "", "%s: %w: %w", a.Host(), api.ErrBrokeOff, err))
		}
		return nil
	})
	return summary, err
}

// refusedBackup returns the error for a failed backup or restore request. Status 400 means that the
// uploaded backup is damaged.
func refusedBackup(a *api.Client, answer *http.Response, text []byte) error {
	if answer.StatusCode == http.StatusBadRequest {
		return exit.Errorf(exit.Damaged, "", "%s", api.ReadError(answer, text).Reason)
	}
	return a.StatusError("backup: does its release support backups?", answer, text)
}

// summarize reads a backup to its end and shows the progress.
func summarize(c *cli.Context, r io.Reader) (*backupfile.Summary, error) {
	var total, done atomic.Int64
	p := ui.StartProgress(c.App.ErrWriter, true, func(took time.Duration, width int) string {
		return ui.ProgressLine(done.Load(), total.Load(), took, width)
	})
	defer p.Stop()
	in, err := backupfile.NewReader(bufio.NewReaderSize(r, 256<<10))
	if err != nil {
		return nil, err
	}
	total.Store(int64(in.Head.Messages))
	return in.Summarize(func(messages uint64) { done.Store(int64(messages)) })
}

// errSilence is returned when a stream has been idle for too long.
var errSilence = errors.New("no data was transferred")

// withIdleTimeout returns a context that ends after --timeout of inactivity. It also returns two
// functions: the first reports activity, and the second cancels the context.
func withIdleTimeout(c *cli.Context) (ctx context.Context, moved, stop func()) {
	silence := c.Duration("timeout")
	ctx, cancel := context.WithCancelCause(c.Context)
	timer := time.AfterFunc(silence, func() { cancel(exit.Errorf(exit.Timeout, "", "%w for %v", errSilence, silence)) })
	return ctx, func() { timer.Reset(silence) }, func() {
		timer.Stop()
		cancel(nil)
	}
}

// causeOr returns the cause of ctx if ctx has ended, and err otherwise.
func causeOr(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// activityReader calls a function after each read that returns data.
type activityReader struct {
	r     io.Reader
	touch func()
	count atomic.Int64 // bytes read
}

func (m *activityReader) Read(b []byte) (int, error) {
	n, err := m.r.Read(b)
	if n > 0 {
		m.count.Add(int64(n))
		m.touch()
	}
	return n, err
}

// checkBackup verifies a backup file and lists its queues.
func checkBackup(c *cli.Context, path string) error {
	file, err := files.OpenInput(c, path)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	summary, err := summarize(c, file)
	if err != nil {
		return asDamaged(path, err)
	}
	if c.Bool("json") {
		return cmp.Or(ui.PrintJSON(c.App.Writer, summary), reportGaps(c, path, summary))
	}
	var rows [][]string
	for _, q := range summary.Queues {
		rows = append(rows, []string{ui.PrintableName(q.Vhost), ui.PrintableName(q.Name), ui.Thousands(q.Messages), bytesize.Format(int64(q.Bytes))})
	}
	if err := ui.Table(c.App.Writer, []string{"VHOST", "QUEUE", "MESSAGES", "SIZE"}, rows); err != nil {
		return err
	}
	if !summary.IsComplete() {
		return reportGaps(c, path, summary)
	}
	ui.Say(c, "%s is intact: %s, made %s by %s of release %s", path, inWords(summary), summary.Created.Local().Format(time.DateTime), summary.Broker, summary.Version)
	return nil
}

// asDamaged adds exit.Damaged to an error that reports a damaged or incomplete backup.
func asDamaged(path string, err error) error {
	if backupfile.IsFault(err) {
		return exit.Errorf(exit.Damaged, "", "%s: %w", path, err)
	}
	return err
}
