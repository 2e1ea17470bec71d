package handover

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// eachPipe runs a test with a pipe, and with a pair of sockets such as Node.js gives its child processes.
func eachPipe(t *testing.T, test func(t *testing.T, reader *os.File, out Output, failures <-chan error)) {
	for name, open := range map[string]func() ([2]int, error){
		"pipe": func() (fds [2]int, err error) {
			err = unix.Pipe(fds[:])
			return fds, err
		},
		"socket": func() ([2]int, error) { return unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			fds, err := open()
			testsupport.Must(t, err)
			reader, writer := os.NewFile(uintptr(fds[0]), "reader"), os.NewFile(uintptr(fds[1]), "writer")
			defer reader.Close()
			defer writer.Close()
			failures := make(chan error, 1)
			out := Open(writer, func(err error) { failures <- err })
			defer out.Close()
			test(t, reader, out, failures)
		})
	}
}

func TestAGreedyReaderGetsOneMessageAtATime(t *testing.T) {
	eachPipe(t, func(t *testing.T, reader *os.File, out Output, _ <-chan error) {
		go func() {
			defer reader.Close()
			for range 3 {
				if n, err := reader.Read(make([]byte, 8192)); n != 2 {
					t.Errorf("a read returned %d bytes and %v, want one message", n, err)
				}
			}
		}()
		safe := 0
		var err error
		for err == nil {
			err = out.Put(t.Context(), []byte("m\n"), func() { safe++ })
		}
		if safe != 3 || !errors.Is(err, ErrReaderQuit) {
			t.Errorf("%d messages are safe, and then %v; want 3 and ErrReaderQuit", safe, err)
		}
	})
}

func TestAMessageIsSafeOnlyWithItsLastByte(t *testing.T) {
	for _, size := range []int{2, 3 * os.Getpagesize(), 2 * largeMessage, 2 * widePipe} {
		eachPipe(t, func(t *testing.T, reader *os.File, out Output, _ <-chan error) {
			go func() {
				defer reader.Close()
				if _, err := io.CopyN(io.Discard, reader, int64(2*size-1)); err != nil {
					t.Error(err)
				}
			}()
			safe := 0
			text := bytes.Repeat([]byte("m"), size)
			testsupport.Must(t, out.Put(t.Context(), text, func() { safe++ }))
			if err := out.Put(t.Context(), text, func() { safe++ }); safe != 1 || !errors.Is(err, ErrReaderQuit) {
				t.Errorf("%d messages of %d bytes are safe, and then %v; want 1 and ErrReaderQuit", safe, size, err)
			}
		})
	}
}

func TestTheWaitForAReaderEndsWithItsContext(t *testing.T) {
	eachPipe(t, func(t *testing.T, _ *os.File, out Output, _ <-chan error) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		err := out.Put(ctx, []byte("m\n"), func() { t.Error("BROKEN PROMISE: an unread message is safe") })
		if !errors.Is(err, context.Canceled) {
			t.Errorf("got %v, want context.Canceled", err)
		}
	})
}

func TestAnIdlePipeNoticesThatItsReaderHasQuit(t *testing.T) {
	eachPipe(t, func(t *testing.T, reader *os.File, out Output, failures <-chan error) {
		testsupport.Must(t, reader.Close())
		empty := out.Put(t.Context(), nil, func() { t.Error("an empty message is safe without a reader") })
		for _, err := range []error{<-failures, empty} {
			if !errors.Is(err, ErrReaderQuit) {
				t.Errorf("got %v, want ErrReaderQuit", err)
			}
		}
	})
}
