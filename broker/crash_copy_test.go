package broker

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// crashCopy copies a running broker's data directory, as a kill would leave it. If the broker
// renames a temporary file during the copy, the copy starts over.
func crashCopy(t *testing.T, data string) string {
	t.Helper()
	for {
		left := filepath.Join(t.TempDir(), "data")
		err := os.CopyFS(left, os.DirFS(data))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		must(t, err)
		return left
	}
}
