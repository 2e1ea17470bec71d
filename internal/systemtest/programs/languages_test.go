//go:build unix

package programs

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/mirrormq/mirrormq/internal/systemtest"
)

// language says how the test provides what a program needs.
type language struct {
	name string
	// untested is the reason why the program can't run, or "".
	untested string
	// toolchain is a command that the program needs. If it is missing, toolchainPackages are installed.
	toolchain         string
	toolchainPackages []string
	// packages are Debian's packages of the library. They replace the install commands from the docs.
	packages []string
	// setup holds shell commands that put the library where the program expects it. $INSTALL holds
	// the install commands from the docs, and $CHECKOUT the root of this repository.
	setup string
	// environment holds shell commands that run before the program.
	environment string
}

var languages = []language{
	{
		name: "Go",
		// The workspace makes the program use the SDK of this checkout instead of a released one.
		setup: `go mod init hello && go work init . "$CHECKOUT"`,
	},
	{
		name: "Python", packages: []string{"python3-pika"},
		environment: "PATH=/usr/bin:$PATH", // Only Debian's Python finds Debian's packages.
	},
	{
		name: "Java", toolchain: "javac", toolchainPackages: []string{"default-jdk-headless"},
		packages:    []string{"librabbitmq-client-java"},
		setup:       "mkdir lib && ln -s /usr/share/java/amqp-client.jar /usr/share/java/slf4j-api.jar lib",
		environment: "export JAVA_TOOL_OPTIONS='-XX:TieredStopAtLevel=1 -XX:+UseSerialGC'", // These options save CPU time.
	},
	{name: "Node.js", toolchain: "npm", toolchainPackages: []string{"nodejs", "npm"}, setup: `echo {} >package.json && eval "$INSTALL"`},
	{name: "C#", untested: "Debian has no package of RabbitMQ.Client 7"},
	{
		name: "PHP", packages: []string{"php-cli", "php-amqplib"},
		setup: `mkdir vendor && echo "<?php require 'PhpAmqpLib/autoload.php';" >vendor/autoload.php`,
	},
	{name: "Ruby", packages: []string{"ruby-bunny"}, environment: "PATH=/usr/bin:$PATH"},
}

// prepare returns a new directory that holds the program and its library. It skips the test if the
// language can't be installed.
func (l language) prepare(t *testing.T, e example) (dir string) {
	t.Helper()
	if l.untested != "" {
		t.Skip(l.untested)
	}
	if _, err := exec.LookPath(l.toolchain); l.toolchain != "" && err != nil {
		installDebian(t, l.toolchainPackages)
	}
	installDebian(t, l.packages)

	dir = t.TempDir()
	for name, text := range e.files {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	checkout, err := filepath.Abs("../../..")
	must(t, err)
	setup := exec.CommandContext(t.Context(), "sh", "-ec", l.setup)
	setup.Dir = dir
	setup.Env = append(setup.Environ(), "INSTALL="+e.install, "CHECKOUT="+checkout)
	mustRun(t, setup)
	return dir
}

// apt lets one test at a time install packages.
var apt struct {
	sync.Mutex
	updated bool
}

// installDebian installs the packages that are missing. It skips the test if it can't install them
// because apt-get is missing or the user is not root.
func installDebian(t *testing.T, packages []string) {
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
		systemtest.Impossible(t, "installing "+strings.Join(missing, " ")+" needs root on Debian")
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
	mustRun(t, install)
}

func mustRun(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, output)
	}
}
