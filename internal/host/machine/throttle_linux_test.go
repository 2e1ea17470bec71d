package machine

import (
	"errors"
	"math"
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
		writeProc(t, proc, content)
		if got, err := throttleLimit(proc); got != c.want {
			t.Errorf("%s: got the limit %d and the error %v, want %d", name, got, err, c.want)
		}
	}
}

func TestTheLowestCPUQuotaIsTheLimit(t *testing.T) {
	const v1, v2 = "cgroup cgroup rw,cpu,cpuacct", "cgroup2 cgroup2 rw"
	for name, c := range map[string]struct {
		group, system string
		files         map[string]string
		want          float64
	}{
		"cgroup v2":      {"0::/a/b", v2, map[string]string{"a/cpu.max": "50000 100000", "a/b/cpu.max": "max 100000"}, 0.5},
		"cgroup v1":      {"1:cpu,cpuacct:/a", v1, map[string]string{"a/cpu.cfs_quota_us": "5000", "a/cpu.cfs_period_us": "40000"}, 0.125},
		"no limit in v1": {"1:cpu,cpuacct:/a", v1, map[string]string{"a/cpu.cfs_quota_us": "-1", "a/cpu.cfs_period_us": "40000"}, math.Inf(1)},
	} {
		proc, mount := t.TempDir(), t.TempDir()
		content := map[string]string{proc + "/7/cgroup": c.group, proc + "/7/mountinfo": "30 20 0:26 / " + mount + " rw - " + c.system}
		for file, text := range c.files {
			content[filepath.Join(mount, file)] = text
		}
		writeProc(t, proc, content)
		if got := cpuQuota(proc); got != c.want {
			t.Errorf("%s: the limit is %v processors, want %v", name, got, c.want)
		}
	}
}

// writeProc writes files by their paths, and makes process 7 the own one.
func writeProc(t *testing.T, proc string, content map[string]string) {
	err := os.Symlink("7", proc+"/self")
	for path, text := range content {
		err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text+"\n"), 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
}
