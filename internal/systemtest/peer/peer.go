// Package peer finds the RabbitMQ that the suites compare MirrorMQ with: the one in the directory
// $RABBIT_PREFIX, or else Debian's. The file find.sh does the same for shell scripts.
package peer

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// RabbitMQ returns the program, set up to save CPU time, and logs its version. If RabbitMQ is not
// installed, the test is [testsupport.Impossible].
func RabbitMQ(t testing.TB) launch.RabbitMQ {
	t.Helper()
	program := launch.RabbitMQ{Frugal: true}
	if err := launch.Installed(program); err != nil {
		testsupport.Impossible(t, err.Error())
	}
	t.Log("the peer is", launch.Version(t.Context(), program))
	return program
}

// pluginsOf returns the directory of RabbitMQ's plugins. The test is [testsupport.Impossible] unless $RABBIT_PREFIX
// has the given release.
func pluginsOf(t testing.TB, release string) string {
	t.Helper()
	plugins := filepath.Join(os.Getenv("RABBIT_PREFIX"), "lib/rabbitmq/plugins")
	if _, err := os.Stat(filepath.Join(plugins, "rabbit-"+release)); err != nil {
		testsupport.Impossible(t, "RABBIT_PREFIX names no RabbitMQ "+release)
	}
	return plugins
}

// Plugins returns the names of the plugins that a release ships. Like Schemas, it needs that release.
func Plugins(t testing.TB, release string) (names []string) {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(pluginsOf(t, release), "rabbitmq_*-"+release))
	testsupport.Must(t, err)
	for _, path := range paths {
		if name := strings.TrimSuffix(filepath.Base(path), "-"+release); name != "rabbitmq_prelaunch" { // It belongs to the core.
			names = append(names, name)
		}
	}
	return names
}

// Schemas returns the texts of the files that define the keys of rabbitmq.conf, in RabbitMQ and its plugins. The
// test is [testsupport.Impossible] unless $RABBIT_PREFIX has the given release.
func Schemas(t testing.TB, release string) (texts []string) {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(pluginsOf(t, release), "*/priv/schema/*.schema"))
	testsupport.Must(t, err)
	for _, path := range paths {
		text, err := os.ReadFile(path)
		testsupport.Must(t, err)
		texts = append(texts, string(text))
	}
	return texts
}

// Major returns RabbitMQ's major version, such as "4". Known differences depend on it.
func Major() string {
	major, _, _ := strings.Cut(strings.TrimPrefix(launch.Version(context.Background(), launch.RabbitMQ{}), "RabbitMQ "), ".")
	return major
}
