package files

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/windows"
)

func volumeOf(dir string) (Volume, error) {
	f, err := os.Open(dir)
	if err != nil {
		return Volume{}, err
	}
	var info windows.ByHandleFileInformation
	err = windows.GetFileInformationByHandle(windows.Handle(f.Fd()), &info)
	return Volume{Device: uint64(info.VolumeSerialNumber)}, errors.Join(err, f.Close())
}

// IsSparse returns false, because Windows makes a file sparse only on request.
func IsSparse(fs.FileInfo) bool { return false }

// IsOtherVolume reports whether Rename has failed because its paths lie in different file systems.
func IsOtherVolume(err error) bool { return errors.Is(err, windows.ERROR_NOT_SAME_DEVICE) }
