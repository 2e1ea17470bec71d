package files

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// noCopyOnWrite is FS_NOCOW_FL of linux/fs.h.
const noCopyOnWrite = 0x00800000

// avoidCopyOnWrite turns off btrfs' copy-on-write for new files in dir. With copy-on-write,
// overwriting preallocated bytes takes new space, so acks can't be written on a full disk. Turning
// copy-on-write off also turns off btrfs' checksums, but records have their own checksums.
func avoidCopyOnWrite(dir string) error {
	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil || stat.Type != unix.BTRFS_SUPER_MAGIC {
		return err
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	flags, err := unix.IoctlGetUint32(int(d.Fd()), unix.FS_IOC_GETFLAGS)
	if err == nil && flags&noCopyOnWrite == 0 {
		err = unix.IoctlSetPointerInt(int(d.Fd()), unix.FS_IOC_SETFLAGS, int(flags|noCopyOnWrite))
	}
	return errors.Join(err, d.Close())
}
