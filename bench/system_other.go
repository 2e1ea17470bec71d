//go:build !unix

package bench

import (
	"io/fs"
	"os"
)

// These are nil, because no signal pauses a process here.
var stopSignal, continueSignal os.Signal

func diskBytes(info fs.FileInfo) int64 { return info.Size() }

func raiseFileLimit(uint64) error { return nil }
