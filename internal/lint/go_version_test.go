package lint

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestUsersAreToldWhichGoTheyNeed(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	needed := "Go " + regexp.MustCompile(`(?m)^go (\d+\.\d+)`).FindStringSubmatch(read("go.mod"))[1]
	for _, page := range []string{"README.md", "docs/start/install.md"} {
		if !strings.Contains(read(page), needed) {
			t.Errorf("want %s to name %s, as go.mod does", page, needed)
		}
	}
	if _, err := exec.LookPath("make"); err != nil {
		testsupport.Impossible(t, err.Error())
	}
	for _, c := range []struct {
		command, target string
		refused         bool
	}{
		{"echo go version go1.19.8", "run", true},
		{"echo go version go1.20", "test", true},
		{"no-such-go", "build", true},
		{"no-such-go", "help", false},
		{"echo go version go1.21.0", "build", false}, // Go 1.21 downloads the version that go.mod names.
	} {
		out, err := exec.CommandContext(t.Context(), "make", "-n", "-C", root, c.target, "GO="+c.command).CombinedOutput()
		if (err != nil) != c.refused || strings.Contains(string(out), "needs "+needed) != c.refused {
			t.Errorf("make %s with GO=%q returned %v (should make refuse and ask for %s? %t)\n%s", c.target, c.command, err, needed, c.refused, out)
		}
	}
}
