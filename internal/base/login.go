package base

import "errors"

// ErrLoginUnchecked is returned when a login is not checked because too many wrong passwords have
// come from the client's address. The password may be right, so the client should retry.
var ErrLoginUnchecked = errors.New("the password was not checked: too many wrong ones come from this address")
