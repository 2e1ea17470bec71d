package testcluster

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// BuildRelease builds the broker of a commit. It skips the test if a shallow clone lacks the
// commit.
func BuildRelease(t *testing.T, commit string) string {
	t.Helper()
	const root = "../../.."
	git := func(args ...string) ([]byte, error) {
		var failure bytes.Buffer
		command := exec.CommandContext(t.Context(), "git", append([]string{"-C", root}, args...)...)
		command.Stderr = &failure
		out, err := command.Output()
		if err != nil {
			err = fmt.Errorf("git %s: %w: %s", args[0], err, &failure)
		}
		return out, err
	}
	if _, err := git("cat-file", "-e", commit); err != nil {
		if shallow, _ := git("rev-parse", "--is-shallow-repository"); strings.TrimSpace(string(shallow)) != "false" {
			testsupport.Impossible(t, "this clone has no history: "+err.Error())
		}
		t.Fatal(err)
	}
	source, err := git("archive", "--format=tar", commit)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := unpack(source, dir); err != nil {
		t.Fatal(err)
	}
	binary, err := systemtest.Build(dir)
	if err != nil {
		t.Fatal(err)
	}
	return binary
}

func unpack(archive []byte, dir string) error {
	r := tar.NewReader(bytes.NewReader(archive))
	for {
		h, err := r.Next()
		switch {
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		case h.Typeflag == tar.TypeReg:
			path := filepath.Join(dir, filepath.FromSlash(h.Name))
			content, err := io.ReadAll(r)
			if err == nil {
				err = errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600))
			}
			if err != nil {
				return err
			}
		}
	}
}
