package messages

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
)

func TestProgressIsShownOnlyInTheForeground(t *testing.T) {
	t.Parallel()
	url, _ := clitest.StartBroker(t)
	publish := `"$0" publish --declare q x --count 10 --rate 10 --url ` + url
	for script, want := range map[string]bool{
		publish:                          true,
		"set -m; " + publish + " & wait": false,
		"setsid --wait " + publish:       false,
		"TERM=dumb " + publish:           false,
		publish + " 2>&1 | cat":          false,
	} {
		t.Run(script, func(t *testing.T) {
			t.Parallel()
			text := onTerminal(t, script)
			if drawn := strings.Contains(text, "0%"); drawn != want || !strings.Contains(text, "10 messages published") {
				t.Errorf("progress bar drawn = %t, want %t and a summary; output: %q", drawn, want, text)
			}
		})
	}
}

// onTerminal runs a script on a new pseudo-terminal, with this program as $0, and returns the
// terminal's output.
func onTerminal(t *testing.T, script string) string {
	t.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skip(err)
	}
	defer func() { _ = master.Close() }()
	number, err := unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	if err := unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	terminal, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("sh", "-c", script, self)
	cmd.Env = append(os.Environ(), clitest.AsCommand+"=1", "TERM=xterm")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = terminal, terminal, terminal
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	err = cmd.Start()
	_ = terminal.Close()
	if err != nil {
		t.Fatal(err)
	}
	text, _ := io.ReadAll(master) // The read ends with EIO once all processes have closed the terminal.
	if err := cmd.Wait(); err != nil {
		t.Fatalf("script %s failed: %v: %s", script, err, text)
	}
	return string(text)
}
