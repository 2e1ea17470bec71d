package machine

import "golang.org/x/sys/windows"

// FreeDisk returns how many bytes a process may still write to dir's file system.
func FreeDisk(dir string) (int64, error) {
	name, err := windows.UTF16PtrFromString(dir)
	if err != nil {
		return 0, err
	}
	var free uint64
	err = windows.GetDiskFreeSpaceEx(name, &free, nil, nil)
	return int64(free), err
}

// CanWrite always returns nil: on Windows, the only way to check is to create a file.
func CanWrite(string) error { return nil }

// FileLimit returns how many files the process may have open, which is Windows' limit on handles.
func FileLimit() int64 { return 1 << 24 }
