package handover

import (
	"context"
	"errors"
	"os"

	"golang.org/x/sys/windows"

	"github.com/mirrormq/mirrormq/cli/internal/files"
)

var brokenPipeErrors = []error{windows.ERROR_BROKEN_PIPE, windows.ERROR_NO_DATA, windows.ERROR_PIPE_NOT_CONNECTED}

// pipe is the Output for a pipe. It holds one message at a time, because most readers read all that a pipe holds, and
// drop the rest when they quit.
type pipe struct{ file *os.File }

func newPipe(f *os.File, _ bool, _ func(error)) Output { return pipe{f} }

func (p pipe) Put(ctx context.Context, text []byte, safe func()) error {
	_, err := files.Await(ctx, func() (int, error) {
		n, err := p.file.Write(text)
		if err != nil {
			return n, err
		}
		return n, p.awaitRead()
	})
	if err != nil {
		return orReaderQuit(err)
	}
	safe()
	return nil
}

// awaitRead waits until the reader has read everything, which is what FlushFileBuffers does for a pipe. Wine refuses
// that call for a pipe of its host, which then counts as read once it is written.
func (p pipe) awaitRead() error {
	err := p.file.Sync()
	if errors.Is(err, windows.ERROR_INVALID_PARAMETER) {
		return nil
	}
	return err
}

func (pipe) Flush() error { return nil }
func (pipe) Close()       {}
