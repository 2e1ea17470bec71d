// Package files reads and writes the files that a user names, including standard input and
// passwords.
package files

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

// WriteAtomically lets the callback fill a temporary file, and then renames the file to path. Only
// the file's owner may read it. If path is a pipe or a device, WriteAtomically writes to it directly.
func WriteAtomically(path string, write func(io.Writer) error) error {
	return WriteAndName(path, write, func(path string) string { return path })
}

// WriteAndName is like WriteAtomically, but lets the callback "name" choose the final path once the file is written.
// The callback gets the path that would be replaced. It is not called for a pipe or a device.
func WriteAndName(path string, write func(io.Writer) error, name func(path string) string) error {
	if IsDirectory(path) {
		return exit.Usagef("%s is a directory: name a file", path)
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target // Replace the target, not the link.
	}
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		pipe, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		return errors.Join(write(pipe), pipe.Close())
	}
	file, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".unfinished-*")
	if err != nil {
		return exit.Errorf(exit.NotFound, "", "%w", err)
	}
	defer func() {
		_ = file.Close()           // Already closed on success.
		_ = os.Remove(file.Name()) // Already renamed on success.
	}()
	if err := write(file); err != nil {
		return err
	}
	if err := errors.Join(file.Sync(), file.Close()); err != nil {
		return err
	}
	return os.Rename(file.Name(), name(path))
}

// OpenInput opens a file. If path is "-", it returns standard input.
func OpenInput(c *cli.Context, path string) (io.ReadCloser, error) {
	if path == "-" {
		return io.NopCloser(c.App.Reader), nil
	}
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, exit.Errorf(exit.NotFound, "", "%w", err)
	}
	return file, err
}

// ReadInput passes the input of OpenInput to read, and returns the result. Like Await, it gives up
// when the command is interrupted.
func ReadInput[T any](c *cli.Context, path string, read func(io.Reader) (T, error)) (none T, _ error) {
	file, err := OpenInput(c, path)
	if err != nil {
		return none, err
	}
	defer func() { _ = file.Close() }()
	return Await(c.Context, func() (T, error) { return read(file) })
}

// OpenNamed opens the file at path. Its error messages mention the flag that supplied the path.
func OpenNamed(flag, path string) (*os.File, error) {
	if path == "" {
		return nil, exit.Usagef("%s: the path is empty", flag)
	}
	file, err := os.Open(path)
	if reason, is := errors.AsType[*fs.PathError](err); is {
		return nil, exit.Errorf(exit.NotFound, "", "%s %s: %w", flag, path, reason.Err)
	}
	if err == nil && IsDirectory(path) {
		_ = file.Close()
		return nil, exit.Usagef("%s %s is a directory", flag, path)
	}
	return file, err
}

// IsDirectory reports whether path exists and is a directory.
func IsDirectory(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// Await returns the result of the given function, or the cause of ctx if ctx ends first. In the
// second case the function may keep running until the process exits, because a read from a terminal
// or a pipe can't be cancelled.
func Await[T any](ctx context.Context, do func() (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	results := make(chan result, 1)
	go func() {
		value, err := do()
		results <- result{value, err}
	}()
	select {
	case r := <-results:
		return r.value, r.err
	case <-ctx.Done():
		var none T
		return none, context.Cause(ctx)
	}
}
