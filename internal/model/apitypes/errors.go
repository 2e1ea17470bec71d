package apitypes

import (
	"errors"
	"strings"
)

// Each of these errors stands for an HTTP status. The broker wraps them, and adds ": " and a reason.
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

// Reason returns the text of err without its sentinel prefix, such as "invalid: ".
func Reason(err error) string {
	for _, known := range []error{ErrInvalid, ErrForbidden, ErrNotFound, ErrRefused, ErrNotReady} {
		if errors.Is(err, known) {
			return strings.TrimPrefix(err.Error(), known.Error()+": ")
		}
	}
	return err.Error()
}
