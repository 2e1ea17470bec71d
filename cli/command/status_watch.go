package command

import (
	"bytes"
	"context"
	"io"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
)

// watchInterval is the refresh interval of status --watch.
const watchInterval = time.Second

// resizeInterval is how often status --watch checks the terminal's size.
const resizeInterval = 100 * time.Millisecond

// frame buffers output that may reach a terminal later. It gets escaped text without styles.
type frame struct{ bytes.Buffer }

// watchStatus shows the status every second until it is interrupted. If the broker becomes
// unreachable, it prints the error and keeps trying, because users often watch during an outage.
func watchStatus(c *cli.Context) error {
	if isTerminal(c.App.Writer) && os.Getenv("TERM") != "dumb" && !c.Bool("json") {
		return watchOnScreen(c)
	}
	ticker := time.NewTicker(watchInterval)
	defer ticker.Stop()
	for first := true; ; first = false {
		f := &frame{}
		err := withAPI(c, func(ctx context.Context, a *api) error { return status(ctx, c, a, f) })
		switch {
		case c.Context.Err() != nil:
			return nil
		case err != nil && first && f.Len() == 0:
			return err
		case err != nil:
			f.WriteString(visible(classify(err).Error()) + "\nasking again every second\n")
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
		err := withAPI(c, func(ctx context.Context, a *api) (err error) {
			view, err = watch(ctx, a)
			return err
		})
		answers <- answer{view, err}
	}
	go ask()
	var blocks []block
	var last *watchedStatus
	var shown terminalSize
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
					return got.err // A failure of the first request is probably a usage mistake.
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
		if size := sizeOf(w); last != nil && (redraw || size != shown) {
			shown = size
			if _, err := io.WriteString(w, paint(fit(blocks, size), size, styleOf(w))); err != nil {
				return err
			}
		}
	}
}

// troubleOf returns a block that shows err and marks the data below it as stale.
func troubleOf(err error) []block {
	if err == nil {
		return nil
	}
	b := block{}
	for text := range strings.SplitSeq(classify(err).Error(), "\n") {
		b.lines = append(b.lines, pictureLine{text, alarmMark})
	}
	b.lines = append(b.lines, pictureLine{text: "asking again every second; last known state:"})
	return []block{b}
}
