package backups

import (
	"errors"
	"fmt"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/backupfile"
)

// Conflict stops a restore for a reason that waiting does not remove: the cluster's queues don't take the messages.
type Conflict struct{ error }

// unreadable returns the error for a backup whose head can't be read.
func unreadable(err error) error {
	if backupfile.IsFault(err) {
		return apitypes.Invalid("%w", err)
	}
	return err
}

// stopped returns the error of a restore that has begun to make changes. The argument "undone" says what was
// undone. The result does not wrap the cause: the cause's own status, such as ErrNotFound for one queue, would
// not describe the restore.
func stopped(cause error, undone string) error {
	err := fmt.Errorf("%v%s", cause, undone)
	if backupfile.IsFault(cause) {
		return apitypes.Invalid("%w", err)
	}
	if _, is := errors.AsType[Conflict](cause); is {
		return apitypes.Refused("%w", err)
	}
	return err
}
