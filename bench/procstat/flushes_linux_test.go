package procstat

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestFlushesComeFromTheWholeDisk(t *testing.T) {
	sys := t.TempDir()
	for name, text := range map[string]string{
		"sda/stat":           "1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 777 17\n",
		"sda/sda1/stat":      "1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 0 0\n",
		"sda/sda1/partition": "1\n",
		"old-kernel/stat":    "1 2 3 4 5 6 7 8 9 10 11 12 13 14 15\n",
	} {
		path := filepath.Join(sys, name)
		testsupport.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		testsupport.Must(t, os.WriteFile(path, []byte(text), 0o600))
	}
	testsupport.Must(t, os.Symlink("sda/sda1", filepath.Join(sys, "8:1")))
	for device, want := range map[string]int64{"sda": 777, "8:1": 777, "old-kernel": -1, "missing": -1} {
		if got := flushesOf(filepath.Join(sys, device)); got != want {
			t.Errorf("%s has %d flushes, want %d", device, got, want)
		}
	}
}
