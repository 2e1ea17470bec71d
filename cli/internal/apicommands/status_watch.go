package apicommands

import (
	"context"
	"io"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
)

// watchInterval is the refresh interval of status --watch.
const watchInterval = time.Second

// resizeInterval is how often status --watch checks the terminal's size.
const resizeInterval = 100 * time.Millisecond

// watchStatus shows the status every second until it is interrupted. If the broker becomes
// unreachable, it prints the error and keeps trying, because users often watch during an outage.
func watchStatus(c *cli.Context) error {
	if ui.IsTerminal(c.App.Writer) && os.Getenv("TERM") != "dumb" && !c.Bool("json") {
		return watchOnScreen(c)
	}
	ticker := time.NewTicker(watchInterval)
	defer ticker.Stop()
	for first := true; ; first = false {
		f := &ui.Frame{}
		err := api.With(c, func(ctx context.Context, a *api.Client) error { return status(ctx, c, a, f) })
		switch {
		case c.Context.Err() != nil:
			return nil
		case err != nil && first && f.Len() == 0:
			return err
		case err != nil:
			f.WriteString(ui.Visible(exit.Classify(err).Error()) + "\nasking again every second\n")
		}
		f.WriteByte('\n') // An empty line separates the frames.
		if _, err := c.App.Writer.Write(f.Bytes()); err != nil {
			return err
		}
		select {
		case <-ticker.C:
		case <-c.Context.Done():
			return nil
		}
	}
}

// watchOnScreen draws the status full-screen, and adapts to the terminal's size.
func watchOnScreen(c *cli.Context) error {
	w := c.App.Writer
	resized, again := time.NewTicker(resizeInterval), time.NewTicker(watchInterval)
	defer resized.Stop()
	defer again.Stop()

	type answer struct {
		view *watchedStatus
		err  error
	}
	answers := make(chan answer, 1)
	ask := func() {
		var view *watchedStatus
		err := api.With(c, func(ctx context.Context, a *api.Client) (err error) {
			view, err = watch(ctx, a)
			return err
		})
		answers <- answer{view, err}
	}
	go ask()
	var blocks []block
	var last *watchedStatus
	var shown ui.Size
	for asking := true; ; {
		redraw := false
		select {
		case <-c.Context.Done():
			if asking {
				<-answers
			}
			return nil
		case got := <-answers:
			asking = false
			if c.Context.Err() != nil {
				return nil
			}
			if last == nil {
				if got.err != nil {
					return got.err // If the first request fails, the command's arguments are probably wrong.
				}
				if _, err := io.WriteString(w, openScreen); err != nil {
					return err
				}
				defer func() { _, _ = io.WriteString(w, closeScreen) }()
			}
			if got.err == nil {
				last = got.view
			}
			blocks = append(troubleOf(got.err), last.blocks()...)
			redraw = true
		case <-again.C:
			if !asking {
				asking = true
				go ask()
			}
		case <-resized.C:
		}
		if size := ui.SizeOf(w); last != nil && (redraw || size != shown) {
			shown = size
			if _, err := io.WriteString(w, paint(fit(blocks, size), size, ui.StyleOf(w))); err != nil {
				return err
			}
		}
	}
}

// troubleOf returns a block of lines that shows err and marks the data below the block as stale.
func troubleOf(err error) []block {
	if err == nil {
		return nil
	}
	b := block{}
	for text := range strings.SplitSeq(exit.Classify(err).Error(), "\n") {
		b.lines = append(b.lines, pictureLine{text, ui.AlarmMark})
	}
	b.lines = append(b.lines, pictureLine{text: "asking again every second; last known state:"})
	return []block{b}
}
