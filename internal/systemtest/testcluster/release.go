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
	"runtime"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// BuildRelease returns the path of a commit's broker. It skips the test if a shallow clone lacks the commit.
// The program stays in the user's cache, because Go would link it again for each test, which takes seconds.
func BuildRelease(t *testing.T, commit string) string {
	t.Helper()
	hash, err := git(t, "rev-parse", "--verify", commit+"^{commit}")
	if err != nil {
		if shallow, _ := git(t, "rev-parse", "--is-shallow-repository"); strings.TrimSpace(string(shallow)) != "false" {
			testsupport.Impossible(t, "this clone has no history: "+err.Error())
		}
		t.Fatal(err)
	}
	cache, err := os.UserCacheDir()
	testsupport.Must(t, err)
	dir := filepath.Join(cache, "mirrormq-releases", strings.TrimSpace(string(hash))+"-"+runtime.Version())
	if kept, _ := filepath.Glob(filepath.Join(dir, "mirrormq*")); len(kept) > 0 {
		return kept[0]
	}

	archive, err := git(t, "archive", "--format=tar", commit)
	testsupport.Must(t, err)
	testsupport.Must(t, os.MkdirAll(dir, 0o755))
	source, err := os.MkdirTemp(dir, "source") // A rename works only within a file system.
	testsupport.Must(t, err)
	defer os.RemoveAll(source)
	testsupport.Must(t, unpack(archive, source))
	built, err := systemtest.Build(source)
	testsupport.Must(t, err)
	kept := filepath.Join(dir, filepath.Base(built))
	testsupport.Must(t, os.Rename(built, kept))
	return kept
}

// git runs a command in the repository, and returns its output.
func git(t *testing.T, args ...string) ([]byte, error) {
	var failure bytes.Buffer
	command := exec.CommandContext(t.Context(), "git", append([]string{"-C", "../../.."}, args...)...)
	command.Stderr = &failure
	out, err := command.Output()
	if err != nil {
		err = fmt.Errorf("git %s: %w: %s", args[0], err, &failure)
	}
	return out, err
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
