//go:build unix

package programs

import (
	"os"
	"os/exec"
	"path/filepath"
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
		systemtest.InstallDebian(t, l.toolchainPackages)
	}
	systemtest.InstallDebian(t, l.packages)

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

func mustRun(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, output)
	}
}
