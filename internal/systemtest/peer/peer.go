// Package peer finds the RabbitMQ that the suites compare MirrorMQ with: the one in the directory
// $RABBIT_PREFIX, or else Debian's. The file find.sh does the same for shell scripts.
package peer

import (
	"context"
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

// Major returns RabbitMQ's major version, such as "4". Known differences depend on it.
func Major() string {
	major, _, _ := strings.Cut(strings.TrimPrefix(launch.Version(context.Background(), launch.RabbitMQ{}), "RabbitMQ "), ".")
	return major
}
