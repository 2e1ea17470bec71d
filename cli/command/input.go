package command

import (
	"context"
	"errors"
	"io/fs"
	"os"
)

// openNamed opens the file at path, which a flag has named.
func openNamed(flag, path string) (*os.File, error) {
	if path == "" {
		return nil, usage("%s: the path is empty", flag)
	}
	file, err := os.Open(path)
	var reason *fs.PathError
	if errors.As(err, &reason) {
		return nil, fail(exitNotFound, "", "%s %s: %w", flag, path, reason.Err)
	}
	if err == nil && isDirectory(path) {
		_ = file.Close()
		return nil, usage("%s %s is a directory", flag, path)
	}
	return file, err
}

func isDirectory(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// await returns the result of do, or the cause of ctx if ctx ends first. A read from a terminal or
// a pipe can't be cancelled, so do keeps running until the process exits.
func await[T any](ctx context.Context, do func() (T, error)) (T, error) {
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
