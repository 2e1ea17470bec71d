package processors

import (
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// CalmMonitor re-executes the test binary once. The process keeps its pid and the GODEBUG settings that
// it already had. With one processor, the settings stay as they are.
func TestCalmMonitor(t *testing.T) {
	if os.Getenv("PROCESSORS_TEST") != "" {
		was := os.Getenv("PROCESSORS_PID")
		if was == "" {
			was = strconv.Itoa(os.Getpid())
			testsupport.Must(t, os.Setenv("PROCESSORS_PID", was))
		}
		CalmMonitor()
		if now := strconv.Itoa(os.Getpid()); was != now {
			t.Errorf("the pid changed from %q to %s, want the same process", was, now)
		}
		t.Logf("settings %q", os.Getenv("GODEBUG"))
		return
	}
	self, err := os.Executable()
	testsupport.Must(t, err)
	for processors, settings := range map[string]string{"1": "panicnil=1", "2": "panicnil=1," + monitor} {
		again := exec.Command(self, "-test.run=TestCalmMonitor", "-test.v")
		again.Env = append(os.Environ(), "PROCESSORS_TEST=1", "GODEBUG=panicnil=1", "GOMAXPROCS="+processors)
		out, err := again.CombinedOutput()
		if want := "settings " + strconv.Quote(settings); err != nil || !strings.Contains(string(out), want) {
			t.Errorf("with %s processors the child ended with %v, want success and %s in its output:\n%s", processors, err, want, out)
		}
	}
}
