package testsupport

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
)

// skipsVariable names the file in which a step of CI collects what this machine can't run.
const skipsVariable = "MIRRORMQ_TEST_SKIPS"

// Impossible skips a test that this machine can't run, for example because it lacks a program. The step
// of CI then counts as skipped, not as passed. Use t.Skip for a test that another command runs.
func Impossible(t testing.TB, why string) {
	t.Helper()
	why = strings.Join(strings.Fields(why), " ") // The file has one line for each skip.
	if list := os.Getenv(skipsVariable); list != "" {
		Must(t, appendLine(list, t.Name()+": "+why))
	}
	t.Skip("skipped:", why)
}

// appendLine adds a line to a file that exists. Several processes may do so at once.
func appendLine(path, line string) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(file, line)
	return errors.Join(err, file.Close())
}
