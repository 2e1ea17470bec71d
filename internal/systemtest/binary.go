package systemtest

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport/isolate"
)

// The suites build programs with go, and install others with their package managers.
func init() { isolate.AdmitTools() }

var suite = flag.Bool("suite", false, "run the tests that take long, or need other programs or root")

// Suite skips a test unless the flag -suite is set. Such a test is not part of `make test PLAY=all`.
func Suite(t testing.TB) {
	t.Helper()
	if !*suite {
		t.Skip("skipped: `make suite` and `make measure` run this test")
	}
}

// Binary returns the absolute path of the mirrormq program that all tests share. The Makefile builds
// it once, and names it in the variable MIRRORMQ. Without that variable, Binary builds it.
func Binary(t testing.TB) string {
	t.Helper()
	path, err := binary()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

var binary = sync.OnceValues(func() (string, error) {
	if path := os.Getenv("MIRRORMQ"); path != "" {
		if !filepath.IsAbs(path) {
			return "", fmt.Errorf("MIRRORMQ=%s: the path must be absolute", path)
		}
		_, err := os.Stat(path) // This also ties Go's cached test results to the file.
		return path, err
	}
	module, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		return "", fmt.Errorf("go env GOMOD: %w", err)
	}
	return Build(filepath.Dir(strings.TrimSpace(string(module))))
})

// Build builds the program of a source tree into that tree, as `make build` does, and returns its path.
func Build(root string) (string, error) {
	path := filepath.Join(root, "mirrormq")
	if runtime.GOOS == "windows" {
		path += ".exe"
	}
	fresh := fmt.Sprintf("%s.%d", path, os.Getpid()) // Another package's tests may be starting the program.
	build := exec.Command("go", "build", "-trimpath", "-tags=urfave_cli_no_docs", "-o", fresh, ".")
	build.Dir, build.Env = root, append(os.Environ(), "CGO_ENABLED=0")
	if output, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("%s: %w\n%s", build, err, output)
	}
	if err := os.Rename(fresh, path); err != nil {
		return "", errors.Join(err, os.Remove(fresh))
	}
	return path, nil
}
