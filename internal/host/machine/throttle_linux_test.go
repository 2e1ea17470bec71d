package machine

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestTheLowestMemoryHighIsTheLimit(t *testing.T) {
	for name, c := range map[string]struct {
		group, mountRoot string
		highs            map[string]string // by directory
		want             uint64
	}{
		"a service":                 {"0::/a/b", "/", map[string]string{"a": "max", "a/b": "1000"}, 1000},
		"its slice":                 {"0::/a/b", "/", map[string]string{"a": "500", "a/b": "1000", "c": "1"}, 500},
		"a container":               {"0::/", "/", map[string]string{".": "700"}, 700},
		"one without its namespace": {"0::/pod/c", "/pod/c", map[string]string{".": "800"}, 800},
		"another group's mount":     {"0::/a", "/pod/c", map[string]string{".": "800"}, 0},
		"no limit":                  {"0::/a", "/", map[string]string{"a": "max"}, 0},
		"cgroup v1":                 {"4:memory:/a", "/", map[string]string{"a": "900"}, 0},
	} {
		proc, mount := t.TempDir(), t.TempDir()
		content := map[string]string{
			proc + "/7/cgroup":    c.group,
			proc + "/7/mountinfo": "30 20 0:26 " + c.mountRoot + " " + mount + " rw - cgroup2 cgroup2 rw",
		}
		for dir, high := range c.highs {
			content[filepath.Join(mount, dir, "memory.high")] = high
		}
		err := os.Symlink("7", proc+"/self")
		for path, text := range content {
			err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text+"\n"), 0o600))
		}
		if err != nil {
			t.Fatal(err)
		}
		if got, err := throttleLimit(proc); got != c.want {
			t.Errorf("%s: got the limit %d and the error %v, want %d", name, got, err, c.want)
		}
	}
}
