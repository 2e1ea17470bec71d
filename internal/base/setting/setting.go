// Package setting reads settings by their keys: see Reader.
//
// It also marks an error with the setting that has caused it. The command serve can then name the
// line or the variable that holds the setting. A mark changes neither the error's text nor what errors.Is
// finds in it.
package setting

import (
	"errors"
	"fmt"
	"reflect"
)

// Error is one problem with one setting. It has either a Flag or a File.
type Error struct {
	Flag string // of the command serve, without the dashes in front
	File string // the path of a file that a setting names
	Err  error
}

func (e *Error) Error() string { return e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

// Errorf is fmt.Errorf for a problem with a flag.
func Errorf(flag, format string, args ...any) error {
	return &Error{Flag: flag, Err: fmt.Errorf(format, args...)}
}

// AboutFlag marks each of the problems in err with a flag. It returns nil if err is nil.
func AboutFlag(flag string, err error) error {
	var marked []error
	for _, problem := range Problems(err) {
		marked = append(marked, &Error{Flag: flag, Err: problem})
	}
	return errors.Join(marked...)
}

// AboutFile marks an error with a file. It returns nil if err is nil.
func AboutFile(path string, err error) error {
	if err == nil {
		return nil
	}
	return &Error{File: path, Err: err}
}

// joined is the type that errors.Join returns. The method Unwrap can't identify it: an error of fmt.Errorf
// with several %w has the same method, but would lose its own words if it were split.
var joined = reflect.TypeOf(errors.Join(errors.ErrUnsupported))

// Problems undoes errors.Join, at any depth. Each result begins a line of err's text.
func Problems(err error) []error {
	if err == nil {
		return nil
	}
	if reflect.TypeOf(err) != joined {
		return []error{err}
	}
	var all []error
	for _, part := range err.(interface{ Unwrap() []error }).Unwrap() {
		all = append(all, Problems(part)...)
	}
	return all
}
