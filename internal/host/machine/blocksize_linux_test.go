package machine

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestFreeSpaceIsCountedInFragments(t *testing.T) {
	for _, c := range []struct {
		name string
		stat unix.Statfs_t
		want int64
	}{
		{"ext4", unix.Statfs_t{Bsize: 4096, Frsize: 4096}, 4096},
		{"a preferred transfer size of 1 MiB", unix.Statfs_t{Bsize: 1 << 20, Frsize: 4096}, 4096},
		{"no fragment size", unix.Statfs_t{Bsize: 512}, 512},
	} {
		if got := blockSize(&c.stat); got != c.want {
			t.Errorf("%s: blocks of %d bytes, want %d", c.name, got, c.want)
		}
	}
}
