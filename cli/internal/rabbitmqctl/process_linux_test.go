package rabbitmqctl

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// startProcess starts a process that has the given word in its command line. The returned function
// turns the process into a zombie.
func startProcess(t *testing.T, word string) (pid int, end func()) {
	cmd := exec.Command("sh", "-c", "echo; read line", word)
	in, _ := cmd.StdinPipe()
	out, _ := cmd.StdoutPipe()
	testsupport.Must(t, cmd.Start())
	t.Cleanup(func() { _, _ = in.Close(), cmd.Wait() })
	_, err := out.Read(make([]byte, 1))
	testsupport.Must(t, err)
	return cmd.Process.Pid, func() {
		_ = in.Close()
		for unix.Waitid(unix.P_PID, cmd.Process.Pid, new(unix.Siginfo), unix.WEXITED|unix.WNOWAIT, nil) == unix.EINTR {
		}
	}
}

func TestAStopWaitsAsLongAsTheBrokersProcessLives(t *testing.T) {
	const timeout = exitTime + time.Second
	for word, want := range map[string]time.Duration{"serve": timeout, "other": exitTime} {
		pid, end := startProcess(t, word)
		await := watchExit(pid)
		check := func(state string, want time.Duration) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				begun := time.Now()
				await(ctx)
				if time.Since(begun) != want {
					t.Errorf("waited %v for the %s process %q, want %v", time.Since(begun), state, word, want)
				}
			})
		}
		check("living", want)
		end()
		check("ended", 0)
	}
}

func TestWaitFailsIfThePIDFileKeepsNamingAnEndedProcess(t *testing.T) {
	t.Setenv("MIRRORMQ_API", "")
	t.Setenv("MIRRORMQ_DATA", t.TempDir())
	ended, end := startProcess(t, "serve")
	end()
	path := filepath.Join(t.TempDir(), "pid")
	write := func(pid int) error { return os.WriteFile(path, []byte(strconv.Itoa(pid)+"\n"), 0o600) }
	for name, c := range map[string]struct {
		change func() error
		want   int
	}{
		"kept":     {func() error { return nil }, exitFailed},
		"deleted":  {func() error { return os.Remove(path) }, exitFailed},
		"replaced": {func() error { return write(os.Getpid()) }, exitTimeout},
	} {
		testsupport.Must(t, write(ended))
		synctest.Test(t, func(t *testing.T) {
			time.AfterFunc(time.Second, func() {
				if err := c.change(); err != nil {
					t.Error(err)
				}
			})
			if got := Run(t.Context(), "rabbitmqctl", []string{"wait", path, "--timeout", "15"}, nil, t.Output(), t.Output()); got != c.want {
				t.Errorf("the file is %s: the exit code is %d, want %d", name, got, c.want)
			}
		})
	}
}
