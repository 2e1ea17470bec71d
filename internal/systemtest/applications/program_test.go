package applications

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// program is a running worker or sender. Only the test's goroutine may use it.
type program struct {
	*launch.Process
	t      *testing.T
	role   string
	input  io.Writer
	output *bufio.Reader
	// partial is the beginning of a line whose end is not written yet.
	partial string
	// reports maps the first word of the printed lines to their second words.
	reports map[string][]string
}

// startProgram runs a command until the test ends. Its output goes to a new file in its directory.
func startProgram(t *testing.T, role string, command *exec.Cmd) *program {
	t.Helper()
	output, err := os.CreateTemp(command.Dir, role+"-*.log")
	testsupport.Must(t, err)
	input, err := command.StdinPipe()
	testsupport.Must(t, err)
	process, err := launch.Run(command, output.Name())
	testsupport.Must(t, err)
	t.Cleanup(func() {
		stopped := process.State() != nil && process.State().Success()
		process.Kill()
		output.Close()
		if t.Failed() && !stopped {
			t.Logf("the end of %s:\n%s", filepath.Base(output.Name()), process.Tail(3000))
		}
	})
	return &program{Process: process, t: t, role: role, input: input, output: bufio.NewReader(output), reports: map[string][]string{}}
}

// reported returns the jobs of all lines that begin with a word, such as "done".
func (p *program) reported(word string) []string {
	for {
		text, err := p.output.ReadString('\n')
		p.partial += text
		if err != nil {
			return p.reports[word]
		}
		first, rest, _ := strings.Cut(strings.TrimSuffix(p.partial, "\n"), " ")
		job, _, _ := strings.Cut(rest, " ")
		p.reports[first] = append(p.reports[first], job)
		p.partial = ""
	}
}

// has reports whether the program has printed a word for a job.
func (p *program) has(word, job string) bool { return slices.Contains(p.reported(word), job) }

// offer passes a job to a sender.
func (p *program) offer(job string) {
	p.t.Helper()
	_, err := fmt.Fprintln(p.input, job)
	testsupport.Must(p.t, err)
}
