package ui

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Progress is a progress line on a terminal.
type Progress struct {
	w    io.Writer
	line func(took time.Duration, width int) string

	started time.Time
	quit    chan struct{}
	done    sync.WaitGroup
	once    sync.Once

	mu struct {
		sync.Mutex
		drawn bool // true if the terminal's current line shows the progress
		taken bool // true if other output has left an unfinished line on the terminal
	}
}

// StartProgress draws a progress line on w five times a second until Stop is called. It draws only
// if w is a terminal and the command is in the foreground, because a background job would overwrite
// the user's typing. The first draw is delayed, so a command that ends quickly shows no bar.
func StartProgress(w io.Writer, wanted bool, line func(took time.Duration, width int) string) *Progress {
	p := &Progress{w: w, line: line, started: time.Now(), quit: make(chan struct{})}
	if !wanted || !IsTerminal(w) || os.Getenv("TERM") == "dumb" {
		return p
	}
	p.done.Go(func() {
		ticker := time.NewTicker(200 * time.Millisecond)
		defer ticker.Stop()
		for {
			select {
			case <-p.quit:
				p.clear()
				return
			case <-ticker.C:
				p.draw()
			}
		}
	})
	return p
}

func (p *Progress) draw() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.taken || !inForeground(p.w) {
		p.mu.drawn = false
		return
	}
	// Leave the last column free: some terminals wrap when it is filled.
	width := SizeOf(p.w).Width - 1
	_, _ = io.WriteString(p.w, "\r"+Cut(p.line(time.Since(p.started), width), width)+ClearLine)
	p.mu.drawn = true
}

// clear erases the progress line, if the command is still in the foreground.
func (p *Progress) clear() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.drawn && inForeground(p.w) {
		_, _ = io.WriteString(p.w, "\r"+ClearLine)
	}
	p.mu.drawn = false
}

// Stop ends the drawing and erases the progress line.
func (p *Progress) Stop() {
	p.once.Do(func() { close(p.quit) })
	p.done.Wait()
}

// Beside wraps w, another writer to the same terminal. The wrapper erases the progress line before
// each write.
func (p *Progress) Beside(w io.Writer) io.Writer { return &besideWriter{p, w} }

type besideWriter struct {
	progress *Progress
	w        io.Writer
}

func (b *besideWriter) Write(text []byte) (int, error) {
	b.progress.clear()
	b.progress.mu.Lock()
	defer b.progress.mu.Unlock()
	b.progress.mu.taken = !bytes.HasSuffix(text, []byte("\n"))
	return b.w.Write(text)
}

// MessagesLine returns a function that formats the progress of a message count.
func MessagesLine(total int64, counts ...*atomic.Int64) func(took time.Duration, width int) string {
	return func(took time.Duration, width int) string {
		n := int64(0)
		for _, count := range counts { // Use the first non-zero count. Without confirms, the count of settled messages stays 0.
			if n = count.Load(); n > 0 {
				break
			}
		}
		return ProgressLine(n, total, took, width)
	}
}

// ProgressLine formats the progress (n messages out of a total) as a bar, followed by as many
// numbers as fit into the given width. A total of 0 means that the total is unknown. If space is
// short, the rate is omitted first, because the command's final summary also shows it.
func ProgressLine(n, total int64, took time.Duration, width int) string {
	speed := "  " + PerSecond(n, took)
	if total == 0 {
		return Plural(n, "message") + speed
	}
	share := fmt.Sprintf("%3d%%", n*100/total)
	counts := "  " + Thousands(n) + "/" + Thousands(total)
	left := ""
	if n > 0 && n < total {
		left = "  " + (time.Duration(float64(took) / float64(n) * float64(total-n))).Round(time.Second).String() + " left"
	}
	const least, most = 5, 30
	for _, text := range []string{share + counts + speed + left, share + counts + left, share + counts, share} {
		if bar := min(width-len(text)-len("[] "), most); bar >= least {
			filled := int(min(n, total) * int64(bar) / total)
			return "[" + strings.Repeat("=", filled) + strings.Repeat(" ", bar-filled) + "] " + text
		}
	}
	return share
}
