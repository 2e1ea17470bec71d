// Package savedtext reads text that users supply: configuration, passwords, certificates and lines
// to publish. Editors, shells and spreadsheets may save text with a byte-order mark, in UTF-16 or
// with other line endings. This package converts all of these to plain UTF-8. Don't use it for
// files that are message bodies, which must stay unchanged.
package savedtext

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// ErrTooLarge is returned when a text exceeds the caller's limit.
var ErrTooLarge = errors.New("too large")

// errNotUTF8 is returned when a text has an unrecognized encoding.
var errNotUTF8 = errors.New("not UTF-8 text")

// Mark is the byte-order mark U+FEFF in UTF-8. In a stream of concatenated files it may begin any
// line.
var Mark = []byte("\ufeff")

// ReadFile is like Read for the file at path. Use it for any file that a user may have saved,
// including PEM files.
func ReadFile(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	text, err := Read(f, limit)
	if errors.Is(err, ErrTooLarge) {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return text, err
}

// Read returns a text as UTF-8, without byte-order marks and with "\n" line endings. Encodings
// other than UTF-8 and UTF-16 are not converted; Check detects them. Read returns ErrTooLarge if
// the text has more bytes than the limit.
func Read(r io.Reader, limit int64) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(NewReader(r), limit+1))
	if err != nil {
		return nil, err
	}
	if int64(len(text)) > limit {
		return nil, fmt.Errorf("%w: more than %d bytes", ErrTooLarge, limit)
	}
	text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n"))
	if !bytes.Contains(text, []byte("\n")) {
		text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n")) // classic Mac OS line endings
	}
	// Concatenated files have byte-order marks in the middle.
	return bytes.ReplaceAll(text, []byte("\n\ufeff"), []byte("\n")), nil
}

// Check verifies that text is valid UTF-8 without NUL bytes. Its error wraps errNotUTF8 and names
// the line.
func Check(text []byte) error {
	number := 0
	for line := range bytes.Lines(text) {
		number++
		if !utf8.Valid(line) || bytes.IndexByte(line, 0) >= 0 {
			return fmt.Errorf("line %d is %w: save the file as UTF-8", number, errNotUTF8)
		}
	}
	return nil
}

// Marked reports whether b begins with a UTF-8 or UTF-16 byte-order mark.
func Marked(b []byte) bool {
	return bytes.HasPrefix(b, Mark) || bytes.HasPrefix(b, []byte("\xff\xfe")) || bytes.HasPrefix(b, []byte("\xfe\xff"))
}

// NewReader returns a reader that converts a stream to UTF-8. It removes only the leading
// byte-order mark, and keeps line endings. The first Read waits for at most one line of input.
func NewReader(r io.Reader) io.Reader { return &reader{from: bufio.NewReader(r)} }

type reader struct {
	from *bufio.Reader
	text io.Reader // nil until the encoding is known
}

func (r *reader) Read(b []byte) (int, error) {
	if r.text == nil {
		r.text = r.from
		if order, is := utf16Order(r.from); is {
			r.text = transform.NewReader(r.from, unicode.UTF16(order, unicode.UseBOM).NewDecoder())
		} else if head, _ := r.from.Peek(1); len(head) == 1 && head[0] == Mark[0] {
			if head, _ = r.from.Peek(len(Mark)); bytes.Equal(head, Mark) {
				_, _ = r.from.Discard(len(Mark)) // Can't fail after the Peek.
			}
		}
	}
	return r.text.Read(b)
}

// utf16Order detects UTF-16 by its byte-order mark, or by the zero bytes in two leading Latin
// characters. UTF-8 text begins with neither that mark nor zero bytes. The function peeks at as few
// bytes as possible, because further input may be slow to arrive.
func utf16Order(r *bufio.Reader) (order unicode.Endianness, is bool) {
	// Ignore errors: the next Read reports them.
	head, _ := r.Peek(1)
	if len(head) == 0 || head[0] == '\n' {
		return order, false
	}
	if head, _ = r.Peek(2); len(head) < 2 {
		return order, false
	}
	switch {
	case head[0] == 0xfe && head[1] == 0xff:
		return unicode.BigEndian, true
	case head[0] == 0xff && head[1] == 0xfe:
		return unicode.LittleEndian, true
	case (head[0] == 0) == (head[1] == 0):
		return order, false
	}
	order = unicode.LittleEndian
	if head[0] == 0 {
		order = unicode.BigEndian
	}
	if head, _ = r.Peek(4); len(head) == 4 {
		is = (head[2] == 0) == (head[0] == 0) && (head[3] == 0) == (head[1] == 0)
	}
	return order, is
}
