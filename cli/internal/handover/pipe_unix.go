//go:build unix

package handover

import (
	"context"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mirrormq/mirrormq/cli/internal/files"
)

const (
	// checkInterval is how often a wait looks at its context, and an idle pipe for its reader.
	checkInterval = 50 * time.Millisecond
	// minPause and maxPause bound the pause between two looks at a pipe that can't signal that it is empty.
	minPause, maxPause = 20 * time.Microsecond, 10 * time.Millisecond
	// A message of more than largeMessage bytes passes through a pipe of widePipe bytes. One pause then costs less
	// than a switch to the reader for each page.
	largeMessage, widePipe = 32 << 10, 1 << 20
	// hungUp holds the events of a pipe without a reader.
	hungUp = unix.POLLERR | unix.POLLHUP
)

var brokenPipeErrors = []error{unix.EPIPE, unix.ECONNRESET}

// pipe is the Output for a pipe or a socket.
//
// It holds one message at a time. Most readers, such as head and jq, read all that a pipe holds, and drop the rest
// when they quit. Linux's packet mode would separate the messages too, but it discards what a short read leaves, and
// the shell's "read" takes one byte at a time.
//
// No event says that a pipe is empty. But a pipe of one page is writable only then, so on Linux the pipe is shrunk.
type pipe struct {
	file     *os.File
	fd       int
	isSocket bool
	original int // the capacity that Close restores
	capacity int // the last that was set, or 0 if it may have changed
	closed   chan struct{}
	watching sync.WaitGroup
}

func newPipe(f *os.File, isSocket bool, failed func(error)) Output {
	p := &pipe{file: f, fd: int(f.Fd()), isSocket: isSocket, closed: make(chan struct{})}
	p.original = capacityOf(p.fd)
	p.watching.Go(func() { p.watch(failed) })
	return p
}

// watch tells a command that waits for messages that its reader has quit.
func (p *pipe) watch(failed func(error)) {
	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	for p.poll(0)&hungUp == 0 {
		select {
		case <-p.closed:
			return
		case <-ticker.C:
		}
	}
	failed(ErrReaderQuit)
}

func (p *pipe) Put(ctx context.Context, text []byte, safe func()) error {
	if err := p.write(ctx, text); err != nil {
		return orReaderQuit(err)
	}
	if err := p.awaitRead(ctx); err != nil {
		return err
	}
	safe()
	return nil
}

func (p *pipe) write(ctx context.Context, text []byte) (err error) {
	capacity := os.Getpagesize()
	if len(text) > largeMessage {
		capacity = widePipe
	}
	if capacity != p.capacity {
		setCapacity(p.fd, capacity)
		p.capacity = capacity
	}
	switch {
	case len(text) == 0 && p.poll(0)&hungUp != 0: // An empty write would succeed.
		return ErrReaderQuit
	case len(text) <= os.Getpagesize(): // The pipe is empty, so this doesn't block.
		_, err = p.file.Write(text)
	default:
		_, err = files.Await(ctx, func() (int, error) { return p.file.Write(text) })
	}
	return err
}

// awaitRead waits until the reader has emptied the pipe.
func (p *pipe) awaitRead(ctx context.Context) error {
	for pause := minPause; ; pause = min(pause+pause/2, maxPause) {
		events := p.poll(checkInterval)
		unread, err := p.unread()
		switch {
		case err != nil || unread == 0:
			return err
		case events&hungUp != 0:
			return ErrReaderQuit
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case events&unix.POLLOUT != 0: // The pipe has more than one page. The reader may have enlarged it.
			p.capacity = 0
			timeout := unix.NsecToTimeval(int64(pause))
			_, _ = unix.Select(0, nil, nil, nil, &timeout) // time.Sleep would take at least a millisecond.
		}
	}
}

// poll waits until the pipe is writable or has no reader, and returns the events. It returns none after the timeout
// or a signal.
func (p *pipe) poll(timeout time.Duration) int16 {
	fds := []unix.PollFd{{Fd: int32(p.fd), Events: unix.POLLOUT}}
	if _, err := unix.Poll(fds, int(timeout.Milliseconds())); err != nil {
		return 0
	}
	return fds[0].Revents
}

func (*pipe) Flush() error { return nil }

func (p *pipe) Close() {
	close(p.closed)
	p.watching.Wait()
	setCapacity(p.fd, p.original) // The next command of a script may write to the same pipe.
}
