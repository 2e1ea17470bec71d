package base

import "errors"

// loggedError wraps an error that was already logged, or deliberately not logged.
type loggedError struct{ error }

func (e loggedError) Unwrap() error { return e.error }

// Logged marks err so that callers don't log it again.
func Logged(err error) error { return loggedError{err} }

// IsLogged reports whether any error in err's chain was marked by Logged.
func IsLogged(err error) bool {
	_, logged := errors.AsType[loggedError](err)
	return logged
}
