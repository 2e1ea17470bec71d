package stomp

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
)

const (
	// MaxHead bounds a frame's command and headers, in bytes.
	MaxHead = 64 << 10
	// MaxHeaders bounds the number of a frame's headers.
	MaxHeaders = 256
	// MaxUnsized bounds a frame without content-length, which must be buffered whole. The number is RabbitMQ's.
	MaxUnsized = 4 << 20
	// A body with a content-length above maxWhole is returned in pieces.
	maxWhole = 64 << 10
)

var errEarlyEnd = errors.New("a zero byte stands among the headers: an empty line must end them")

// Parser cuts a client's input into frames. It takes linear time, however the input is split.
type Parser struct {
	Version Version
	// Max bounds the bytes of a frame that the caller must buffer.
	Max int

	frame   Frame
	texts   []byte // the headers that had escapes
	scanned int    // the bytes of the incomplete frame that were searched for the end of its head or its body
	head    int    // the length of that frame's head, once it is known
	size    int    // its content-length, or -1
	rest    int    // the bytes that remain of a body in pieces
}

// Cut parses the beginning of the input, and returns how many bytes it has used. The next call must get
// the input without those bytes, and may get more. The frame is nil if Cut needs more input. Otherwise it
// is valid until the next call. After an error, the input can't be split into frames any more.
func (p *Parser) Cut(b []byte) (f *Frame, used int, err error) {
	clear(p.frame.Headers) // They would keep the caller's old buffer alive.
	p.frame = (Frame{Headers: p.frame.Headers[:0]})
	if cap(p.texts) > 256 {
		p.texts = nil
	}
	if p.rest > 0 {
		return p.cutPiece(b)
	}
	for p.scanned == 0 && used < len(b) && (b[used] == '\n' || b[used] == '\r' || b[used] == 0) {
		used++
	}
	f, n, err := p.cutFrame(b[used:])
	if f != nil {
		p.scanned, p.head = 0, 0
	}
	return f, used + n, err
}

func (p *Parser) cutFrame(b []byte) (f *Frame, used int, err error) {
	parsed := p.head == 0
	if parsed {
		if err = p.findHead(b); err == nil && p.head > 0 {
			err = p.parseHead(b[:p.head])
		}
		if err != nil || p.head == 0 {
			return nil, 0, err
		}
	}
	if p.size > maxWhole && p.Max > maxWhole {
		p.rest, p.frame.Rest = p.size, p.size
		return &p.frame, p.head, nil
	}
	end := p.head + p.size
	if p.size < 0 {
		end = p.findEnd(b)
	}
	switch {
	case end >= p.Max:
		return nil, 0, fmt.Errorf("the frame is longer than %d bytes: only a SEND with content-length may be longer", p.Max)
	case end >= len(b):
		p.frame.Command = nil
		return nil, 0, nil
	case b[end] != 0:
		return nil, 0, p.wrongLength()
	case !parsed:
		_ = p.parseHead(b[:p.head]) // It has succeeded before, but the input may have moved since.
	}
	p.frame.Body = b[p.head:end]
	return &p.frame, end + 1, nil
}

// findEnd returns the place of the zero byte that ends a body, or len(b).
func (p *Parser) findEnd(b []byte) int {
	if i := bytes.IndexByte(b[p.scanned:], 0); i >= 0 {
		return p.scanned + i
	}
	p.scanned = len(b)
	return len(b)
}

// cutPiece returns the last piece only with the frame's end, so that a wrong length completes no message.
func (p *Parser) cutPiece(b []byte) (*Frame, int, error) {
	n, end := min(len(b), p.rest-1), 0
	if len(b) > p.rest {
		if n, end = p.rest, 1; b[n] != 0 {
			return nil, 0, p.wrongLength()
		}
	}
	if n == 0 {
		return nil, 0, nil
	}
	p.rest -= n
	p.frame.Body, p.frame.Rest = b[:n], p.rest
	return &p.frame, n + end, nil
}

func (p *Parser) wrongLength() error {
	return fmt.Errorf("the frame does not end after its content-length of %d: the length counts bytes, not characters", p.size)
}

// findHead sets p.head if b contains the empty line after the headers.
func (p *Parser) findHead(b []byte) error {
	most, from := min(MaxHead, p.Max), p.scanned
	b = b[:min(len(b), most)]
	for p.head == 0 && p.scanned < len(b) {
		i := bytes.IndexByte(b[p.scanned:], '\n')
		if i < 0 {
			p.scanned = len(b)
			break
		}
		p.scanned += i + 1
		if before := b[:p.scanned]; bytes.HasSuffix(before, []byte("\n\n")) || bytes.HasSuffix(before, []byte("\n\r\n")) {
			p.head = p.scanned
		}
	}
	switch {
	case bytes.IndexByte(b[from:p.scanned], 0) >= 0:
		return errEarlyEnd
	case p.head == 0 && len(b) == most:
		return fmt.Errorf("the frame's headers are longer than %d bytes", most)
	}
	return nil
}

// Command returns the command of the input's first frame, or nil while its line is incomplete.
func Command(b []byte) []byte {
	b = bytes.TrimLeft(b, "\r\n\x00")
	if line, rest := cutLine(b); rest != nil {
		return line
	}
	return nil
}

func cutLine(b []byte) (line, rest []byte) {
	line, rest, _ = bytes.Cut(b, []byte("\n"))
	return bytes.TrimSuffix(line, []byte("\r")), rest
}

func (p *Parser) parseHead(b []byte) error {
	f := &p.frame
	f.Command, b = cutLine(b)
	p.texts, p.size = p.texts[:0], -1
	// The specification has no escapes in these two frames, but RabbitMQ reads them there, and some clients
	// write them. So a backslash stands for itself only in a header that has no other reading.
	isLogin := string(f.Command) == "CONNECT" || string(f.Command) == "STOMP"
	for line, rest := cutLine(b); len(line) > 0; line, rest = cutLine(rest) {
		name, value, found := bytes.Cut(line, []byte(":"))
		if !found {
			return fmt.Errorf("header %d of the %.20q frame has no colon", len(f.Headers)+1, f.Command)
		}
		if len(f.Headers) == MaxHeaders {
			return fmt.Errorf("the %.20q frame has more than %d headers", f.Command, MaxHeaders)
		}
		h := Header{name, value}
		if (p.Version > V10 || isLogin) && bytes.IndexByte(line, '\\') >= 0 {
			if plain := (Header{p.unescape(name), p.unescape(value)}); plain.Name != nil && plain.Value != nil {
				h = plain
			} else if !isLogin {
				return fmt.Errorf(`the header %.40q has a backslash that is none of \\, \c, \n and \r`, name)
			}
		}
		f.Headers = append(f.Headers, h)
	}
	// Only SEND has a body. Some clients copy all headers of a MESSAGE into their ACK.
	if length, found := f.Header("content-length"); found && string(f.Command) == "SEND" {
		size, err := strconv.ParseUint(string(bytes.TrimSpace(length)), 10, 30)
		if err != nil {
			return fmt.Errorf("content-length %.20q is no number of bytes below 1 GiB", length)
		}
		p.size = int(size)
	}
	return nil
}

// unescape returns nil if s has an unknown escape.
func (p *Parser) unescape(s []byte) []byte {
	if bytes.IndexByte(s, '\\') < 0 {
		return s
	}
	from := len(p.texts)
	for i := 0; i < len(s); i++ {
		c := s[i]
		if c == '\\' {
			if i++; i == len(s) {
				return nil
			}
			k := bytes.IndexByte([]byte(`\cnr`), s[i])
			if k < 0 {
				return nil
			}
			c = "\\:\n\r"[k]
		}
		p.texts = append(p.texts, c)
	}
	return p.texts[from:]
}
