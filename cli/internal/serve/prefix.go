package serve

import (
	"bytes"
	"fmt"
	"io"
	"sync"

	"github.com/mirrormq/mirrormq/cli/internal/ui"
)

// maxHeldLine is the maximum size of a buffered partial line, in bytes. A longer line is split.
const maxHeldLine = 64 << 10

// prefixes is an output stream that several processes share. It writes whole lines, each prefixed
// with the name of its process.
type prefixes struct {
	mu  sync.Mutex
	out io.Writer
}

func newPrefixes(out io.Writer) *prefixes { return &prefixes{out: out} }

// say writes a line without a process name in front.
func (p *prefixes) say(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, _ = fmt.Fprintf(p.out, format+"\n", args...)
}

// nameColours are the ANSI colours that distinguish the brokers on a terminal.
var nameColours = []string{"36", "33", "35", "32", "34", "96", "93", "95", "92"}

// with returns the writer for the n-th process.
func (p *prefixes) with(name string, n int) *prefixed {
	mark := ui.StyleOf(p.out).Code(nameColours[n%len(nameColours)], name+" |")
	return &prefixed{to: p, prefix: []byte(mark + " ")}
}

// prefixed is one process's output. It is safe for concurrent use.
type prefixed struct {
	to     *prefixes
	prefix []byte

	mu   sync.Mutex
	held []byte // the buffered partial line
}

// Write implements io.Writer. It buffers the bytes after the last newline. It ignores write errors,
// because a broker must keep running even if its output has no reader.
func (p *prefixed) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := len(b)
	for {
		line, rest, ended := bytes.Cut(b, []byte{'\n'})
		if !ended {
			break
		}
		p.held = append(p.held, line...)
		p.line()
		b = rest
	}
	p.held = append(p.held, b...)
	if len(p.held) > maxHeldLine {
		p.line()
	}
	return n, nil
}

// flush writes the buffered partial line, if any.
func (p *prefixed) flush() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.held) > 0 {
		p.line()
	}
}

// line writes the buffered line with its prefix. REQUIRES: mu held.
func (p *prefixed) line() {
	p.to.mu.Lock()
	defer p.to.mu.Unlock()
	text := string(p.held)
	if ui.ForTerminal(p.to.out) {
		text = ui.Visible(text)
	}
	_, _ = fmt.Fprintf(p.to.out, "%s%s\n", p.prefix, text)
	p.held = p.held[:0]
}
