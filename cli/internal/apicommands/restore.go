package apicommands

import (
	"context"
	"io"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/files"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/text/bytesize"
)

// RestoreCommand returns the command "restore".
func RestoreCommand() *cli.Command {
	return &cli.Command{
		Name:      "restore",
		Usage:     "restore a backup into a running cluster",
		ArgsUsage: "FILE",
		Description: `FILE comes from mirrormq backup. Use - for standard input. The cluster may have any
number of brokers, copies and groups. When the command ends, the messages are as
safe as published ones. Users are restored last, so that their clients find
everything in place.

Existing objects that match the backup are kept. If an object differs, or a queue
already holds messages, the command reports the conflict and changes nothing. If
the restore fails later, the new queues are deleted, and you can try again.

An empty queue takes back all its messages, even beyond its length limit. If a queue
holds messages or has a tighter limit here, the restore stops when it is full.

Examples:
   mirrormq restore monday.backup
   mirrormq restore --queue orders monday.backup
   gunzip < monday.backup.gz | mirrormq restore -`,
		Flags: streamFlags(
			&cli.StringFlag{Name: "vhost", Usage: "restore only `VHOST`, without users"},
			&cli.StringFlag{Name: "queue", Usage: "restore only `QUEUE`, with its exchanges and bindings; --vhost defaults to /"},
			&cli.BoolFlag{Name: "append", Usage: "append to queues that already hold messages"},
		),
		Action: cmdline.WithArgument("a file, or - for standard input", restore),
	}
}

func restore(c *cli.Context, path string) error {
	file, err := files.OpenInput(c, path)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	size := int64(0)
	if f, is := file.(*os.File); is { // A regular file can be read twice, so verify it first.
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			size = info.Size()
			if _, err := summarize(c, f); err != nil {
				return asDamaged(path, err)
			}
			if _, err := f.Seek(0, io.SeekStart); err != nil {
				return err
			}
		}
	}
	restored, err := sendBackup(c, file, size)
	if err != nil {
		return err
	}
	for _, d := range restored.Dropped {
		ui.Say(c, "warning: queue %q in vhost %q dropped %s during the restore: %s", d.Queue, d.Vhost, ui.Plural(d.Messages, "message"), d.Reason)
	}
	warnOfGaps(c, restored.Gaps)
	more := devicesInWords(restored.Sessions, restored.Retained)
	if restored.Kept > 0 {
		more += "; " + ui.Thousands(restored.Kept) + " vhosts, queues and other objects were there already"
	}
	err = ui.Report(c, restored, "restored %s, %s, in %s%s", ui.Plural(restored.Messages, "message"), bytesize.Format(int64(restored.Bytes)), ui.Plural(restored.Queues, "new queue"), more)
	if err == nil && slices.ContainsFunc(restored.Dropped, isOverLengthLimit) {
		return exit.Errorf(exit.Undelivered, "stop the queue's publishers, check its policy, upgrade any broker of 0.7.0, and restore it again",
			"a queue was full, and dropped messages; the backup still has them")
	}
	return err
}

func isOverLengthLimit(d apitypes.Dropped) bool {
	return d.Reason == figures.OverLengthLimit.String()
}

// sendBackup uploads a backup for a broker to restore. size is its length, or 0 if unknown.
func sendBackup(c *cli.Context, from io.Reader, size int64) (restored apitypes.Restored, err error) {
	ctx, moved, stop := withIdleTimeout(c)
	defer stop()
	body := &activityReader{r: from, touch: moved}
	p := ui.StartProgress(c.App.ErrWriter, true, func(took time.Duration, width int) string {
		return bytesLine(body.count.Load(), size, took)
	})
	defer p.Stop()
	part, err := selectedPart(c)
	if err != nil {
		return restored, err
	}
	if c.Bool("append") {
		part.Set("append", "true")
	}
	err = api.TryEach(ctx, c, func(ctx context.Context, a *api.Client) error {
		answer, err := a.Send(ctx, http.MethodPost, "restore?"+part.Encode(), io.NopCloser(body), size)
		switch {
		case err != nil && body.count.Load() > 0:
			return causeOr(ctx, exit.Errorf(exit.Connect, "the broker's log shows whether the restore succeeded", "%s: %w: %w", a.Host(), api.ErrBrokeOff, err))
		case err != nil:
			return causeOr(ctx, err)
		}
		defer func() { _ = answer.Body.Close() }()
		text, err := io.ReadAll(io.LimitReader(answer.Body, api.MaxAnswer))
		if err != nil {
			return causeOr(ctx, exit.Errorf(exit.Connect, "", "%s: %w: %w", a.Host(), api.ErrBrokeOff, err))
		}
		if answer.StatusCode != http.StatusOK {
			return refusedBackup(a, answer, text)
		}
		return api.Decode(text, &restored)
	})
	return restored, err
}

// bytesLine formats the progress as n bytes out of a total. A total of 0 means that the total is unknown.
func bytesLine(n, total int64, took time.Duration) string {
	line := bytesize.Format(n)
	if total > 0 {
		line += " of " + bytesize.Format(total) + ", " + ui.Thousands(n*100/total) + "%"
	}
	if seconds := took.Seconds(); seconds > 0 {
		line += ", " + bytesize.Format(int64(float64(n)/seconds)) + "/s"
	}
	return line
}
