package base

import "errors"

// ErrLoginUnchecked is returned for a login that could not wait behind the wrong passwords from its address. Its own
// password may be right, so the client should try again.
var ErrLoginUnchecked = errors.New("the password was not checked: too many wrong ones come from this address")
