package launch

import (
	"context"
	"io"
	"os"
	"os/exec"
)

// Process is a child process that writes its output to a file.
type Process struct {
	cmd    *exec.Cmd
	output string
	done   chan struct{} // closed when the process has been reaped
}

// Run starts a command in a process group of its own, and appends the command's output to a file.
// If the command has a SysProcAttr, that must ask for the group.
func Run(cmd *exec.Cmd, output string) (*Process, error) {
	file, err := os.OpenFile(output, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	defer file.Close() // The process has its own descriptor.
	cmd.Stdout, cmd.Stderr = file, file
	if cmd.SysProcAttr == nil {
		ownGroup(cmd)
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &Process{cmd: cmd, output: output, done: make(chan struct{})}
	go func() {
		_ = cmd.Wait() // State returns the exit status.
		close(p.done)
	}()
	return p, nil
}

// PID returns the id of the started process. RabbitMQ's virtual machine is a child of that process.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Done is closed when the process has ended.
func (p *Process) Done() <-chan struct{} { return p.done }

// State returns how the process has ended, or nil while it runs.
func (p *Process) State() *os.ProcessState {
	select {
	case <-p.done:
		return p.cmd.ProcessState
	default:
		return nil
	}
}

// Signal sends a signal to the process, but not to its descendants.
func (p *Process) Signal(signal os.Signal) error { return p.cmd.Process.Signal(signal) }

// Stop sends SIGTERM and waits for the process to exit. If ctx ends first, Stop kills the process and
// returns ctx's error. It returns nil if the process has already exited.
func (p *Process) Stop(ctx context.Context) error {
	if p.State() != nil {
		return nil // Another process may have the id by now.
	}
	terminateGroup(p.cmd.Process)
	select {
	case <-p.done:
		return nil
	case <-ctx.Done():
		p.Kill()
		return ctx.Err()
	}
}

// Kill ends the process at once (SIGKILL) and waits until it is gone.
func (p *Process) Kill() {
	if p.State() == nil {
		killGroup(p.cmd.Process)
		<-p.done
	}
}

// Tail returns the last n bytes of the output, for a failure message.
func (p *Process) Tail(n int64) string {
	f, err := os.Open(p.output)
	if err != nil {
		return ""
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return ""
	}
	text, _ := io.ReadAll(io.NewSectionReader(f, max(info.Size()-n, 0), n)) // Partial output is good enough.
	return string(text)
}
