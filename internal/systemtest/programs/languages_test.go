//go:build unix

package programs

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// language says how the test provides what a program needs.
type language struct {
	name string
	// toolchain is a command that the program needs. If it is missing, toolchainPackages are installed.
	toolchain         string
	toolchainPackages []string
	// conda is conda-forge's package of a toolchain that Debian lacks. $CONDA_PREFIX holds its folder.
	conda string
	// packages are Debian's packages of the library. They replace the install commands from the docs.
	packages []string
	// setup holds shell commands that put the library where the program expects it. $INSTALL holds
	// the install commands from the docs, and $CHECKOUT the root of this repository.
	setup string
	// offline is what the setup prints if it can't reach the library's registry.
	offline string
	// environment holds shell commands that run before the setup, and before the program.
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
	{
		name: "C#", conda: "dotnet=8",
		setup:   `dotnet new console --name hello --output new && mv new/hello.csproj . && rm -r new && eval "$INSTALL"`,
		offline: "Unable to load the service index",
		// The last two variables keep the compiler from leaving its servers running.
		environment: `export DOTNET_ROOT="$CONDA_PREFIX/lib/dotnet" PATH="$CONDA_PREFIX/lib/dotnet:$PATH"
			export DOTNET_CLI_TELEMETRY_OPTOUT=1 MSBUILDDISABLENODEREUSE=1 UseSharedCompilation=false`,
	},
	{
		name: "PHP", packages: []string{"php-cli", "php-amqplib"},
		setup: `mkdir vendor && echo "<?php require 'PhpAmqpLib/autoload.php';" >vendor/autoload.php`,
	},
	{name: "Ruby", packages: []string{"ruby-bunny"}, environment: "PATH=/usr/bin:$PATH"},
}

// prepare returns a new directory that holds the program and its library, and the shell commands that must run
// before the program. It skips the test if the language or the library can't be installed.
func (l language) prepare(t *testing.T, e example) (dir, environment string) {
	t.Helper()
	environment = l.environment
	if l.conda != "" {
		environment = "CONDA_PREFIX=" + shellWord(installConda(t, l.conda)) + "\n" + environment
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
	setup := exec.CommandContext(t.Context(), "sh", "-ec", environment+"\n"+l.setup)
	setup.Dir = dir
	setup.Env = append(setup.Environ(), "INSTALL="+e.install, "CHECKOUT="+checkout)
	output, err := setup.CombinedOutput()
	if err != nil && l.offline != "" && strings.Contains(string(output), l.offline) {
		testsupport.Impossible(t, "this machine can't reach the registry that has the library for "+l.name)
	}
	if err != nil {
		t.Fatalf("%s: %v\n%s", setup, err, output)
	}
	return dir, environment
}

// installConda installs a package of conda-forge into the user's cache, unless it is there, and returns its folder.
func installConda(t *testing.T, spec string) (prefix string) {
	t.Helper()
	if _, err := exec.LookPath("micromamba"); err != nil {
		testsupport.Impossible(t, "installing "+spec+" needs micromamba")
	}
	cache, err := os.UserCacheDir()
	must(t, err)
	prefix = filepath.Join(cache, "mirrormq-"+strings.ReplaceAll(spec, "=", "-"))
	done := filepath.Join(prefix, "installed") // An installation that was interrupted lacks this file.
	if _, err := os.Stat(done); err != nil {
		must(t, os.RemoveAll(prefix))
		mustRun(t, exec.CommandContext(t.Context(), "micromamba", "create", "-q", "-y", "-p", prefix, "--override-channels", "-c", "conda-forge", spec))
		must(t, os.WriteFile(done, nil, 0o600))
	}
	return prefix
}

func shellWord(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }

func mustRun(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, output)
	}
}
