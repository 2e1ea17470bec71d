package apitypes

import (
	"errors"
	"fmt"
)

// Each of these errors stands for an HTTP status. Test for them with errors.Is. To give a reason, use the function
// of the same name: fmt.Errorf would put the sentinel's own text into the answer.
var (
	// ErrInvalid (400) is returned when a requested change is invalid.
	ErrInvalid = errors.New("invalid")
	// ErrForbidden (401) is returned when the user lacks a permission.
	ErrForbidden = errors.New("forbidden")
	// ErrNotFound (404) is returned when an object does not exist.
	ErrNotFound = errors.New("not found")
	// ErrRefused (409) is returned when the current state does not allow an operation.
	ErrRefused = errors.New("refused")
	// ErrNotReady (503) is returned while the broker can't check logins yet.
	ErrNotReady = errors.New("not ready")
)

// statusError has the text of its reason, and wraps both its status and its reason.
type statusError struct{ status, reason error }

func (e *statusError) Error() string   { return e.reason.Error() }
func (e *statusError) Unwrap() []error { return []error{e.status, e.reason} }

// Invalid is like fmt.Errorf, but its result is also ErrInvalid.
func Invalid(format string, args ...any) error {
	return &statusError{ErrInvalid, fmt.Errorf(format, args...)}
}

// Forbidden is like fmt.Errorf, but its result is also ErrForbidden.
func Forbidden(format string, args ...any) error {
	return &statusError{ErrForbidden, fmt.Errorf(format, args...)}
}

// NotFound is like fmt.Errorf, but its result is also ErrNotFound.
func NotFound(format string, args ...any) error {
	return &statusError{ErrNotFound, fmt.Errorf(format, args...)}
}

// Refused is like fmt.Errorf, but its result is also ErrRefused.
func Refused(format string, args ...any) error {
	return &statusError{ErrRefused, fmt.Errorf(format, args...)}
}

// NotReady is like fmt.Errorf, but its result is also ErrNotReady.
func NotReady(format string, args ...any) error {
	return &statusError{ErrNotReady, fmt.Errorf(format, args...)}
}
