// Package stomp encodes and decodes the frames of STOMP 1.0, 1.1 and 1.2 (https://stomp.github.io).
//
//	COMMAND\n
//	name:value\n      any number of headers; of repeated names, the first counts
//	\n
//	body\0            with the header content-length, the body may contain zero bytes
//
// A carriage return may precede each newline. Newlines between frames are heartbeats. From version 1.1
// on, headers escape the backslash, the colon and the newline as \\, \c and \n. Version 1.2 adds \r.
package stomp

import (
	"strconv"
	"unicode/utf8"
)

// Version is a version of STOMP. The zero value is 1.0.
type Version uint8

// The versions.
const (
	V10 Version = iota
	V11
	V12
)

func (v Version) String() string { return "1." + strconv.Itoa(int(v)) }

// Frame is a client's frame, or a further piece of its body. The slices point into the input.
type Frame struct {
	Command []byte // nil for a further piece
	Headers []Header
	Body    []byte
	Rest    int // the bytes of the body that follow in further pieces
}

// Header is a header without escapes.
type Header struct{ Name, Value []byte }

// Header returns the value of the first header with the given name.
func (f *Frame) Header(name string) (value []byte, found bool) {
	for i := range f.Headers {
		if string(f.Headers[i].Name) == name {
			return f.Headers[i].Value, true
		}
	}
	return nil, false
}

// Text is like Header, but returns a copy, and the given text for a missing header.
func (f *Frame) Text(name, missing string) string {
	if value, found := f.Header(name); found {
		return string(value)
	}
	return missing
}

// End follows a frame's body. RabbitMQ sends the newline too, and some clients wait for it.
const End = "\x00\n"

type text interface{ string | []byte }

// AppendHeader appends a header's line. Version 1.0 has no escapes, but gets those without which the text
// would become another header. No version can escape a zero byte, so that becomes U+FFFD.
func AppendHeader[N, V text](dst []byte, v Version, name N, value V) []byte {
	dst = append(appendEscaped(dst, v, name, true), ':')
	return append(appendEscaped(dst, v, value, v > V10), '\n')
}

func appendEscaped[T text](dst []byte, v Version, s T, colons bool) []byte {
	for i := range len(s) {
		switch c := s[i]; {
		case c == '\n':
			dst = append(dst, `\n`...)
		case c == ':' && colons:
			dst = append(dst, `\c`...)
		case c == '\\' && v > V10:
			dst = append(dst, `\\`...)
		case c == '\r' && v == V12:
			dst = append(dst, `\r`...)
		case c == 0:
			dst = utf8.AppendRune(dst, utf8.RuneError)
		default:
			dst = append(dst, c)
		}
	}
	return dst
}

// AppendLength appends the header content-length, and the empty line that precedes the body.
func AppendLength(dst []byte, size int) []byte {
	return append(strconv.AppendInt(append(dst, "content-length:"...), int64(size), 10), "\n\n"...)
}
