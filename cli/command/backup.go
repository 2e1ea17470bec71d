package command

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/internal/backup"
	"github.com/mirrormq/mirrormq/internal/bytesize"
)

// streamSilence is how long a broker may be silent in a backup or a restore.
const streamSilence = 5 * time.Minute

func backupCommand() *cli.Command {
	return &cli.Command{
		Name:      "backup",
		Usage:     "copy a running cluster to a file",
		ArgsUsage: "FILE",
		Description: `The backup holds the vhosts, users with their password hashes, permissions,
exchanges, bindings, and the durable queues with their messages. Clients keep
working meanwhile. Each queue is copied as it was at one moment, and includes the
messages confirmed before then. Unacknowledged messages are restored as ready.
Exclusive, auto-delete and non-durable queues are left out.

FILE appears only when it is complete. Use - for standard output. A backup contains
the clients' messages, so protect it like the brokers' disks. --check lists the
contents of a file, and exits with code 9 if it is damaged or incomplete.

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
		Action: func(c *cli.Context) error {
			args, err := positional(c, "a file, or - for standard output")
			switch {
			case err != nil:
				return err
			case c.Bool("check"):
				return checkBackup(c, args[0])
			case args[0] == "-" && c.Bool("json"):
				return usage("--json: standard output gets the backup")
			case args[0] == "-" && isTerminal(c.App.Writer):
				return usage("a backup can't be written to a terminal: name a file")
			}
			return makeBackup(c, args[0])
		},
	}
}

// streamFlags returns the flags of streaming commands, whose --timeout is an idle timeout.
func streamFlags(more ...cli.Flag) []cli.Flag {
	flags := patient(apiFlags(more...), streamSilence)
	for _, f := range flags {
		if d, is := f.(*cli.DurationFlag); is {
			d.Usage = "give up when no data is transferred for `TIME`"
		}
	}
	return flags
}

// selectedPart returns the query parameters for --vhost and --queue.
func selectedPart(c *cli.Context) url.Values {
	part := url.Values{}
	if queue := c.String("queue"); queue != "" {
		part.Set("queue", queue)
		part.Set("vhost", cmp.Or(c.String("vhost"), "/"))
	} else if vhost := c.String("vhost"); vhost != "" {
		part.Set("vhost", vhost)
	}
	return part
}

func makeBackup(c *cli.Context, path string) error {
	if path == "-" {
		_, err := receiveBackup(c, c.App.Writer)
		return err
	}
	var summary *backup.Summary
	err := writeWhole(path, func(file io.Writer) (err error) {
		summary, err = receiveBackup(c, file)
		return err
	})
	if err != nil {
		return err
	}
	return report(c, summary, "%s: %s", path, inWords(summary))
}

// writeWhole calls write to fill a temporary file, and then renames the file to path. Only its
// owner may read the file. If path is a pipe or a device, writeWhole writes to it directly.
func writeWhole(path string, write func(io.Writer) error) error {
	if isDirectory(path) {
		return usage("%s is a directory: name a file", path)
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target // Replace the target, not the link.
	}
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		pipe, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		return errors.Join(write(pipe), pipe.Close())
	}
	file, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".unfinished-*")
	if err != nil {
		return fail(exitNotFound, "", "%w", err)
	}
	defer func() {
		_ = file.Close()           // Already closed on success.
		_ = os.Remove(file.Name()) // Already renamed on success.
	}()
	if err := write(file); err != nil {
		return err
	}
	if err := errors.Join(file.Sync(), file.Close()); err != nil {
		return err
	}
	return os.Rename(file.Name(), path)
}

// inWords describes the contents of a backup.
func inWords(s *backup.Summary) string {
	text := plural(s.Messages, "message") + " in " + plural(len(s.Queues), "queue") + ", " + bytesize.Format(s.Size)
	if s.LeftOut > 0 {
		text += "; left out, since they end with a connection or a broker: " + plural(s.LeftOut, "queue")
	}
	return text
}

// receiveBackup requests a backup from a broker, and verifies it while copying it to w.
func receiveBackup(c *cli.Context, w io.Writer) (summary *backup.Summary, err error) {
	ctx, moved, stop := whileMoving(c)
	defer stop()
	path := "backup"
	if part := selectedPart(c).Encode(); part != "" {
		path += "?" + part
	}
	err = firstAPI(ctx, c, func(ctx context.Context, a *api) error {
		answer, err := a.send(ctx, http.MethodGet, path, nil, 0)
		if err != nil {
			return silenced(ctx, err)
		}
		defer func() { _ = answer.Body.Close() }()
		if answer.StatusCode != http.StatusOK {
			text, _ := io.ReadAll(io.LimitReader(answer.Body, maxAnswer)) // If the read fails, the status is enough.
			return refusedBackup(a, answer, text)
		}
		out := bufio.NewWriterSize(w, 256<<10)
		failed := &failingWriter{w: out}
		summary, err = summarize(c, io.TeeReader(&movingReader{r: answer.Body, moved: moved}, failed))
		if err == nil {
			err = out.Flush()
		}
		switch {
		case failed.err != nil:
			return failed.err
		case errors.Is(err, backup.ErrBroken):
			return fail(exitFailure, "", "%s: %w", a.host(), err)
		case err != nil:
			return silenced(ctx, fail(exitConnect, "", "%s: %w: %w", a.host(), errBrokeOff, err))
		}
		return nil
	})
	return summary, err
}

// refusedBackup returns the error for a failed backup or restore request. Status 400 means that the
// uploaded backup is damaged.
func refusedBackup(a *api, answer *http.Response, text []byte) error {
	if answer.StatusCode == http.StatusBadRequest {
		_, reason := reasonOf(text, answer.Status)
		return fail(exitDamaged, "", "%s", reason)
	}
	return a.refused("backup: does its release support backups?", answer, text)
}

// summarize reads a backup to its end and shows the progress.
func summarize(c *cli.Context, r io.Reader) (*backup.Summary, error) {
	var total, done atomic.Int64
	p := startProgress(c.App.ErrWriter, true, func(took time.Duration, width int) string {
		return progressLine(done.Load(), total.Load(), took, width)
	})
	defer p.stop()
	in, err := backup.NewReader(bufio.NewReaderSize(r, 256<<10))
	if err != nil {
		return nil, err
	}
	total.Store(int64(in.Head.Messages))
	return in.Summarize(func(messages uint64) { done.Store(int64(messages)) })
}

// failingWriter records the first write error, which io.TeeReader would report as a read error.
type failingWriter struct {
	w   io.Writer
	err error
}

func (f *failingWriter) Write(b []byte) (int, error) {
	n, err := f.w.Write(b)
	f.err = cmp.Or(f.err, err)
	return n, err
}

// errSilence is returned when a stream has been idle for too long.
var errSilence = errors.New("no data was transferred")

// whileMoving returns a context that ends when moved was not called for --timeout.
func whileMoving(c *cli.Context) (ctx context.Context, moved, stop func()) {
	silence := c.Duration("timeout")
	ctx, cancel := context.WithCancelCause(c.Context)
	timer := time.AfterFunc(silence, func() { cancel(fail(exitTimeout, "", "%w for %v", errSilence, silence)) })
	return ctx, func() { timer.Reset(silence) }, func() {
		timer.Stop()
		cancel(nil)
	}
}

// silenced returns the cause of ctx if ctx has ended, and err otherwise.
func silenced(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// movingReader calls moved after each read that returns data.
type movingReader struct {
	r     io.Reader
	moved func()
	count atomic.Int64 // bytes read
}

func (m *movingReader) Read(b []byte) (int, error) {
	n, err := m.r.Read(b)
	if n > 0 {
		m.count.Add(int64(n))
		m.moved()
	}
	return n, err
}

// openBackup opens a file, or standard input for -.
func openBackup(c *cli.Context, path string) (io.ReadCloser, error) {
	if path == "-" {
		return io.NopCloser(c.App.Reader), nil
	}
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fail(exitNotFound, "", "%w", err)
	}
	return file, err
}

// checkBackup verifies a backup file and lists its queues.
func checkBackup(c *cli.Context, path string) error {
	file, err := openBackup(c, path)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	summary, err := summarize(c, file)
	if err != nil {
		return faulty(path, err)
	}
	if c.Bool("json") {
		return printJSON(c.App.Writer, summary)
	}
	var rows [][]string
	for _, q := range summary.Queues {
		rows = append(rows, []string{printableName(q.Vhost), printableName(q.Name), thousands(q.Messages), bytesize.Format(int64(q.Bytes))})
	}
	if err := table(c.App.Writer, []string{"VHOST", "QUEUE", "MESSAGES", "SIZE"}, rows); err != nil {
		return err
	}
	say(c, "%s is whole: %s, made %s by %s of release %s", path, inWords(summary), summary.Created.Local().Format(time.DateTime), summary.Broker, summary.Version)
	return nil
}

// faulty adds exitDamaged to an error that reports a damaged or incomplete backup.
func faulty(path string, err error) error {
	if backup.IsFault(err) {
		return fail(exitDamaged, "", "%s: %w", path, err)
	}
	return err
}
