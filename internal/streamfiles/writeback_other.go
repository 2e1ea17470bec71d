//go:build !linux

package streamfiles

import "os"

func startWriteBack(*os.File, uint64, uint64) {}
