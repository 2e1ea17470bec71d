package runner

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// The runner knows of a skip only from the list. These scripts drop most of their caller's variables.
func TestSuitesThatDeployListTheirSkip(t *testing.T) {
	for suite, script := range map[string]string{
		"docker": "deployed/docker", "operator": "deployed/operator", "release": "deployed/release",
		"start": "deployed/start", "systemd": "deployed/systemd", "kubernetes": "kubernetes/run",
	} {
		dir := t.TempDir()
		list := filepath.Join(dir, "skips")
		testsupport.Must(t, os.WriteFile(filepath.Join(dir, "id"), []byte("#!/bin/sh\necho 1000\n"), 0o755)) // The script must take its user for an ordinary one.
		command := exec.CommandContext(t.Context(), "../"+script)
		command.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "MIRRORMQ=false", "GO=false", "MIRRORMQ_TEST_SKIPS="+list)
		if out, err := command.CombinedOutput(); err != nil {
			t.Fatalf("%s should skip, but ended with %v:\n%s", script, err, out)
		}
		want := suite + ": a test cluster needs root on Debian\n"
		if got, err := os.ReadFile(list); string(got) != want {
			t.Errorf("%s listed the skips %q (error %v), want %q", script, got, err, want)
		}
	}
}
