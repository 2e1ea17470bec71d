package amqpjson

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/tidwall/gjson"
)

// maxRecord bounds the JSON of one message, in bytes. It has room for the largest body, 512 MiB, in base64.
const maxRecord = 1 << 30

// byteOrderMark begins each of several files that were joined.
const byteOrderMark = "\ufeff"

// Reader reads messages from UTF-8 text. They follow each other with any white space in between, or are the elements
// of arrays. So it reads what jq prints, also with its option --slurp.
//
// A json.Decoder would do the same, but knows no line numbers, and stops at a byte-order mark.
type Reader struct {
	scanner *bufio.Scanner
	line    int   // of the first byte that the scanner has not consumed
	first   int   // the line on which the last record began
	offset  int64 // the number of bytes that the scanner has consumed
	inArray bool
	record  frame
}

// frame finds the end of a record. It keeps its state while the scanner waits for more input.
type frame struct {
	size, depth       int
	inString, escaped bool
}

// NewReader returns a Reader of r.
func NewReader(r io.Reader) *Reader {
	reader := &Reader{scanner: bufio.NewScanner(r), line: 1}
	reader.scanner.Buffer(make([]byte, 64<<10), maxRecord)
	reader.scanner.Split(func(data []byte, atEOF bool) (int, []byte, error) {
		advance, record, err := reader.split(data, atEOF)
		reader.offset += int64(advance)
		return advance, record, err
	})
	return reader
}

// Line returns the line on which the last message began.
func (r *Reader) Line() int { return r.first }

// Offset returns the number of bytes up to the end of the last message.
func (r *Reader) Offset() int64 { return r.offset }

// Next returns the next message, or io.EOF after the last. Other errors name the line, and the field if there is one.
func (r *Reader) Next() (Message, error) {
	text, err := r.nextRecord()
	if err != nil {
		return Message{}, err
	}
	if err := r.checkSyntax(text); err != nil {
		return Message{}, err
	}
	m, err := parseMessage(gjson.ParseBytes(text))
	if err != nil {
		return Message{}, fmt.Errorf("line %d: %w", r.first, err)
	}
	return m, nil
}

// Skip passes over a message without checking it.
func (r *Reader) Skip() error {
	_, err := r.nextRecord()
	return err
}

func (r *Reader) nextRecord() ([]byte, error) {
	if r.scanner.Scan() {
		return r.scanner.Bytes(), nil
	}
	switch err := r.scanner.Err(); {
	case errors.Is(err, bufio.ErrTooLong):
		return nil, fmt.Errorf("line %d: the message is longer than 1 GiB", r.line)
	case err != nil:
		return nil, fmt.Errorf("line %d: %w", r.line, err)
	case r.inArray:
		return nil, fmt.Errorf("line %d: the input ends before the ] of its array: it may be cut off", r.line)
	}
	return nil, io.EOF
}

// split implements bufio.SplitFunc.
func (r *Reader) split(data []byte, atEOF bool) (advance int, record []byte, err error) {
	advance = r.skipSeparators(data)
	data = data[advance:]
	if len(data) == 0 || (!atEOF && !utf8.FullRune(data)) {
		return advance, nil, nil
	}
	if data[0] != '{' {
		start, _, _ := bytes.Cut(data, []byte("\n"))
		return advance, nil, fmt.Errorf("want a message as a JSON object, not %.30q", bytes.TrimSpace(start))
	}
	if !r.record.scan(data) {
		if atEOF {
			return advance, nil, errors.New("the input ends inside this message: it is cut off, or a } is missing")
		}
		return advance, nil, nil
	}
	record = data[:r.record.size]
	r.record = frame{}
	r.first = r.line
	r.line += bytes.Count(record, []byte("\n"))
	return advance + len(record), record, nil
}

// skipSeparators returns the length of what precedes the next record.
func (r *Reader) skipSeparators(data []byte) (n int) {
	for ; n < len(data); n++ {
		switch c := data[n]; {
		case c == '\n':
			r.line++
		case c == ' ', c == '\t', c == '\r', c == ',':
		case c == '[' && !r.inArray, c == ']' && r.inArray:
			r.inArray = !r.inArray
		case bytes.HasPrefix(data[n:], []byte(byteOrderMark)):
			n += len(byteOrderMark) - 1
		default:
			return n
		}
	}
	return n
}

// scan reports whether data holds the whole record. A line ending inside a string ends the record too, so that a
// missing quote spoils only one.
func (f *frame) scan(data []byte) bool {
	for f.size < len(data) {
		c := data[f.size]
		f.size++
		switch {
		case f.inString && c == '\n':
			return true
		case f.escaped:
			f.escaped = false
		case c == '"':
			f.inString = !f.inString
		case f.inString:
			f.escaped = c == '\\'
		case c == '{':
			f.depth++
		case c == '}':
			f.depth--
			if f.depth == 0 {
				return true
			}
		}
	}
	return false
}

// checkSyntax verifies the last record, because gjson assumes valid JSON.
func (r *Reader) checkSyntax(text []byte) error {
	if !utf8.Valid(text) {
		return fmt.Errorf("line %d: the message is not UTF-8 text: save the file as UTF-8", r.first)
	}
	if json.Valid(text) {
		return nil
	}
	line := r.first
	err := json.Unmarshal(text, new(json.RawMessage))
	if malformed, ok := errors.AsType[*json.SyntaxError](err); ok {
		line += bytes.Count(text[:max(malformed.Offset-1, 0)], []byte("\n"))
	}
	return fmt.Errorf("line %d: not JSON: %w", line, err)
}
