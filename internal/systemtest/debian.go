package systemtest

import (
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// apt lets one test at a time install packages.
var apt struct {
	sync.Mutex
	updated bool
}

// InstallDebian installs the packages that are missing. It skips the test if it can't install them
// because apt-get is missing or the user is not root.
func InstallDebian(t *testing.T, packages []string) {
	t.Helper()
	var missing []string
	for _, name := range packages {
		status, err := exec.CommandContext(t.Context(), "dpkg-query", "-W", "-f", "${Status}", name).Output()
		if err != nil || !strings.HasSuffix(string(status), "ok installed") {
			missing = append(missing, name)
		}
	}
	if len(missing) == 0 {
		return
	}
	if _, err := exec.LookPath("apt-get"); err != nil || os.Geteuid() != 0 {
		testsupport.Impossible(t, "installing "+strings.Join(missing, " ")+" needs root on Debian")
	}
	apt.Lock()
	defer apt.Unlock()
	if !apt.updated {
		// The update fails while another program is updating. The old lists may still be good enough.
		if output, err := exec.CommandContext(t.Context(), "apt-get", "update", "-qq").CombinedOutput(); err != nil {
			t.Logf("apt-get update: %v\n%s", err, output)
		}
		apt.updated = true
	}
	args := []string{"-o", "DPkg::Lock::Timeout=300", "install", "-qq", "--no-install-recommends"}
	install := exec.CommandContext(t.Context(), "apt-get", append(args, missing...)...)
	install.Env = append(os.Environ(), "DEBIAN_FRONTEND=noninteractive")
	if output, err := install.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", install, err, output)
	}
}
