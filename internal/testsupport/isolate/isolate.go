// Package isolate keeps a test program from the machine's own variables, files and brokers, so that
// its tests give the same result everywhere. Importing it is enough, and testsupport imports it.
//
// Before the first test starts:
//   - All variables are unset, except those that Go and the operating system need, and those that
//     control the tests.
//   - The home directory and the default directories don't exist.
//   - The commands' default addresses have a port at which nothing listens.
//   - The time zone is UTC.
//   - The processes that a test starts get SIGHUP and SIGINT, also under nohup or in a script's background.
package isolate

import (
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/places"
)

// nowhere is a directory that does not exist. Debian uses it as the home of users that have none.
const nowhere = "/nonexistent"

// doneVariable tells a process that a test has started it. It keeps the variables that the test has set.
const doneVariable = "MIRRORMQ_TEST_ISOLATED"

// kept lists the variables that every test gets. A * at the end matches the rest of a name.
var kept = []string{
	"PATH", "PWD", "TMPDIR", "GO*", "CGO_*",
	"TMP", "TEMP", "SYSTEMROOT", "PATHEXT", "COMSPEC", // Windows
	"MIRRORMQ", "MIRRORMQ_TEST_*", "MIRRORMQ_SETUP_TIMEOUTS",
}

// withheld lists the variables that AdmitTools leaves alone, because they change what a broker does
// or what a program prints.
var withheld = []string{"MIRRORMQ_*", "RABBITMQ_*", "NODENAME", "NOTIFY_SOCKET", "WATCHDOG_*", "TZ", "LANG", "LANGUAGE", "LC_*"}

var (
	removed  = map[string]string{} // the variables that were unset, with their values
	original = places.Local
)

func init() {
	if !testing.Testing() { // Some programs of the suites import the helpers of tests.
		return
	}
	time.Local = time.UTC
	places.Local = places.Places{
		Data:           nowhere + "/mirrormq",
		RabbitMQHome:   nowhere + "/rabbitmq",
		RabbitMQConfig: nowhere + "/rabbitmq-config",
		AMQP:           "amqp://guest:guest@127.0.0.1:1/",
		API:            "http://guest:guest@127.0.0.1:1",
	}
	if os.Getenv(doneVariable) == "" {
		replaceVariables()
		stopPassingOnIgnoredSignals()
	}
}

// stopPassingOnIgnoredSignals catches the signals that this process ignores, and drops them. A child
// inherits that a signal is ignored, and a shell can't even trap it then. A child inherits no handler.
func stopPassingOnIgnoredSignals() {
	for _, s := range []os.Signal{syscall.SIGHUP, syscall.SIGINT} {
		if signal.Ignored(s) {
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
}

func replaceVariables() {
	for _, pair := range os.Environ() {
		name, value, _ := strings.Cut(pair, "=")
		if name != "" && !matches(kept, name) { // On Windows, the name of a drive's directory begins with =.
			removed[name] = value
			check(os.Unsetenv(name))
		}
	}
	for name, value := range map[string]string{"HOME": nowhere, "USERPROFILE": nowhere, "TZ": "UTC", doneVariable: "1"} {
		check(os.Setenv(name, value))
	}
}

// AdmitTools restores the variables that the machine's tools need, such as HOME and the proxies. It
// is for test programs that run go, git or a package manager. Call it before the first test.
func AdmitTools() {
	for name, value := range removed {
		if !matches(withheld, name) {
			check(os.Setenv(name, value))
		}
	}
}

// DefaultAddresses gives the commands their real default addresses until the test ends. The test
// may compare them, but must not connect to them, and must not call Parallel.
func DefaultAddresses(t testing.TB) {
	before := places.Local
	t.Cleanup(func() { places.Local = before })
	places.Local.AMQP, places.Local.API = original.AMQP, original.API
}

func matches(patterns []string, name string) bool {
	name = strings.ToUpper(name) // Windows writes Path and SystemRoot.
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		prefix, isPrefix := strings.CutSuffix(pattern, "*")
		return name == pattern || (isPrefix && strings.HasPrefix(name, prefix))
	})
}

func check(err error) {
	if err != nil {
		panic("isolate: changing a variable: " + err.Error())
	}
}
