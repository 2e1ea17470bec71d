// Package handover writes messages to standard output, and tells when each is safe there, so that a command may
// remove it from its queue.
//
//	output                 a message is safe once
//	a file                 it is synced (file.go)
//	a pipe or a socket     the reader has read it (pipe_unix.go, pipe_windows.go)
//	anything else          it is written
package handover

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"os/signal"
	"syscall"
)

// ErrReaderQuit is returned when the reader of a pipe, such as head(1), has closed it.
var ErrReaderQuit = errors.New("the reader of the output has quit")

// Output takes messages from one goroutine. After an error, only Flush and Close may be called.
type Output interface {
	// Put writes a message, and keeps no reference to text. It calls safe once the message is safe, perhaps later
	// and on another goroutine, but always in the messages' order. If ctx ends, Put stops waiting for a reader.
	Put(ctx context.Context, text []byte, safe func()) error
	// Flush waits until all messages that Put has accepted are safe, or the output has failed.
	Flush() error
	// Close ends the Output's goroutine. The underlying writer stays open.
	Close()
}

// Open returns the Output that suits w. It calls failed, on another goroutine, if the output fails between two calls.
func Open(w io.Writer, failed func(error)) Output {
	written := Unchecked(w)
	f, mode := modeOf(w)
	switch {
	case IsFile(w):
		return newFile(f, func() error { return syncEntry(f) }, failed)
	case mode&(fs.ModeNamedPipe|fs.ModeSocket) != 0:
		return newPipe(f, mode&fs.ModeSocket != 0, failed)
	}
	return written
}

// IsFile reports whether w is a regular file.
func IsFile(w io.Writer) bool {
	_, mode := modeOf(w)
	return mode.IsRegular()
}

// IsPipe reports whether a reader or a writer is a pipe or a socket, whose writer may give up all that is read.
func IsPipe(end any) bool {
	_, mode := modeOf(end)
	return mode&(fs.ModeNamedPipe|fs.ModeSocket) != 0
}

// modeOf returns the file of a reader or a writer, and its mode. The mode is irregular if that is no file.
func modeOf(w any) (*os.File, fs.FileMode) {
	if f, is := w.(*os.File); is {
		if info, err := f.Stat(); err == nil {
			return f, info.Mode()
		}
	}
	return nil, fs.ModeIrregular
}

// brokenPipes receives SIGPIPE, which would otherwise end the program in the middle of a write to standard output.
// Unlike an ignored signal, a caught one doesn't pass on to child processes.
var brokenPipes = make(chan os.Signal, 1)

// Unchecked returns an Output for which a message is safe once it is written.
func Unchecked(w io.Writer) Output {
	signal.Notify(brokenPipes, syscall.SIGPIPE)
	return unchecked{w}
}

type unchecked struct{ io.Writer }

func (u unchecked) Put(_ context.Context, text []byte, safe func()) error {
	if _, err := u.Write(text); err != nil {
		return orReaderQuit(err)
	}
	safe()
	return nil
}

func (unchecked) Flush() error { return nil }
func (unchecked) Close()       {}

// orReaderQuit replaces the error of a write to a closed pipe by ErrReaderQuit.
func orReaderQuit(err error) error {
	for _, broken := range brokenPipeErrors {
		if errors.Is(err, broken) {
			return ErrReaderQuit
		}
	}
	return err
}
