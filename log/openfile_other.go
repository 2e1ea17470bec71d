//go:build !windows

package log

import "os"

// openFile opens an existing file. The file can be renamed or removed while it is open.
func openFile(path string, flag int) (*os.File, error) { return os.OpenFile(path, flag, 0) }
