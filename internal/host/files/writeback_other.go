//go:build !linux

package files

import "os"

func startWriteBack(*os.File, int64, int64) {}
