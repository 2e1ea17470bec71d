package stomp

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// parse gives the input to a parser in pieces of the given size. It returns a line for each complete
// frame, and a last one for an error.
func parse(t *testing.T, p Parser, input string, piece int) (lines []string) {
	var unread, body []byte
	head := ""
	for next := range slices.Chunk([]byte(input), piece) {
		old := unread
		unread = slices.Concat(old, next)
		clear(old) // The caller's buffer may move between calls.
		for {
			f, used, err := p.Cut(unread)
			if err != nil {
				return append(lines, "error: "+err.Error())
			}
			unread = unread[used:]
			if f == nil {
				break
			}
			if f.Command != nil {
				head, body = fmt.Sprintf("%s %q", f.Command, f.Headers), nil
			}
			body = append(body, f.Body...)
			if f.Rest == 0 {
				lines = append(lines, head+" "+string(body))
			}
		}
		if len(unread) > p.Max {
			t.Fatalf("the parser leaves %d bytes unread, want at most %d", len(unread), p.Max)
		}
	}
	return lines
}

var large = strings.Repeat("x", maxWhole+1)

var frames = []struct {
	name        string
	version     Version
	input, want string // The wanted text begins the result.
}{
	{"headers and a body", V12, "SEND\na:1\na:2:3\nb:\n\nx\n\ny\x00", `SEND [{"a" "1"} {"a" "2:3"} {"b" ""}] x` + "\n\ny"},
	{"heartbeats and carriage returns", V12, "\r\n\nA\r\nk: v \r\n\r\n\x00\n\nB\n\n\x00\n", `A [{"k" " v "}] |B [] `},
	{"the first length counts", V12, "SEND\ncontent-length:1\ncontent-length:5\n\n\x00\x00", `SEND [{"content-length" "1"} {"content-length" "5"}] ` + "\x00"},
	{"only SEND has a length", V12, "ACK\ncontent-length:9\n\n\x00", `ACK [{"content-length" "9"}] `},
	{"escapes", V11, `A` + "\n" + `\c\\:\n\r` + "\n\n\x00", `A [{":\\" "\n\r"}] `},
	{"1.0 has no escapes", V10, "A\nk:\\n\\t\n\n\x00", `A [{"k" "\\n\\t"}] `},
	{"a login may have escapes", V10, "CONNECT\na:\\c\nb:dom\\user\n\n\x00", `CONNECT [{"a" ":"} {"b" "dom\\user"}] `},
	{"a body in pieces", V12, "SEND\ncontent-length:65537\n\n" + large + "\x00A\n\n\x00", `SEND [{"content-length" "65537"}] ` + large + "|A [] "},
	{"an unknown escape", V12, "A\nk:\\t\n\n\x00", `error: the header "k" has a backslash`},
	{"a last backslash", V12, "A\nk:\\\n\n\x00", `error: the header "k" has a backslash`},
	{"no colon", V12, "A\na:1\nb\n\n\x00", `error: header 2 of the "A" frame has no colon`},
	{"no empty line", V12, "A\nk:v\n\x00", "error: a zero byte"},
	{"a negative length", V12, "SEND\ncontent-length:-1\n\n\x00", "error: content-length"},
	{"a huge length", V12, "SEND\ncontent-length:1073741824\n\n", "error: content-length"},
	{"a short length", V12, "SEND\ncontent-length:1\n\né\x00", "error: the frame does not end"},
	{"a short length in pieces", V12, "SEND\ncontent-length:65537\n\n" + large + "x\x00", "error: the frame does not end"},
	{"the most headers", V12, "A\n" + strings.Repeat(":\n", MaxHeaders) + "\n\x00", "A [{"},
	{"too many headers", V12, "A\n" + strings.Repeat(":\n", MaxHeaders+1) + "\n\x00", `error: the "A" frame has more than 256`},
	{"a long head", V12, "A\nk:" + large, "error: the frame's headers are longer than 65536"},
	{"a long body", V12, "A\n\n" + large + large, "error: the frame is longer than 100000"},
}

func TestParserCutsFrames(t *testing.T) {
	for _, c := range frames {
		for _, piece := range []int{1 + len(c.input)/100, len(c.input)} {
			got := strings.Join(parse(t, Parser{Version: c.version, Max: 100_000}, c.input, piece), "|")
			if !strings.HasPrefix(got, c.want) {
				t.Errorf("%s, in pieces of %d: got %.200q, want %.200q", c.name, piece, got, c.want)
			}
		}
	}
}

// A parser that searched its whole input at each call would take minutes here.
func TestParserTakesLinearTime(t *testing.T) {
	input := []byte("SEND\nk:" + large[:60_000] + "\n\n" + strings.Repeat("x", 4_000_000) + "\x00")
	p := Parser{Max: MaxUnsized}
	for n := range len(input) + 1 {
		if f, _, err := p.Cut(input[:n]); err != nil || (f != nil) != (n == len(input)) {
			t.Fatalf("after %d bytes: got the frame %v and the error %v, want a frame only at the end", n, f != nil, err)
		}
	}
}

// FuzzParser replaces the first * by a large text, so that small inputs reach the bodies in pieces.
func FuzzParser(f *testing.F) {
	for _, c := range frames {
		f.Add(strings.Replace(c.input, large, "*", 1), uint8(c.version), uint8(0), uint32(100_000))
		f.Add(strings.Replace(c.input, large, "*", 1), uint8(c.version), uint8(2), uint32(20))
	}
	f.Fuzz(func(t *testing.T, input string, version, piece uint8, most uint32) {
		input = strings.Replace(input, "*", large, 1)
		p := Parser{Version: Version(version % 3), Max: 1 + int(most%MaxUnsized)}
		whole, split := parse(t, p, input, len(input)+1), parse(t, p, input, 1+int(piece)+len(input)/200)
		if !slices.Equal(whole, split) {
			t.Errorf("the split input gave %.200q, want %.200q", split, whole)
		}
	})
}

func TestAppendHeaderEscapesByVersion(t *testing.T) {
	for v, want := range map[Version]string{V10: `a\c::\n\` + "\r\uFFFD", V11: `a\c:\c\n\\` + "\r\uFFFD", V12: `a\c:\c\n\\\r` + "\uFFFD"} {
		if got := AppendHeader(nil, v, "a:", ":\n\\\r\x00"); string(got) != want+"\n" {
			t.Errorf("version %v: got %q, want %q", v, got, want)
		}
	}
}

// No text becomes a second header in any version, and 1.2 keeps each text but for its zero bytes.
func FuzzHeaders(f *testing.F) {
	f.Add("a:\\c\r", "\n\nb:\x00\\\r", []byte("\x00"))
	f.Add("", "", []byte{})
	f.Fuzz(func(t *testing.T, name, value string, body []byte) {
		if len(name)+len(value)+len(body) > MaxHead/4 || name == "content-length" {
			return
		}
		for v := range V12 + 1 {
			input := slices.Concat(AppendLength(AppendHeader([]byte("SEND\n"), v, name, value), len(body)), body, []byte(End))
			got, _, err := (&Parser{Version: v, Max: MaxUnsized}).Cut(input)
			if got == nil || len(got.Headers) != 2 || !bytes.Equal(got.Body, body) {
				t.Fatalf("version %v: %q gave %v and the error %v, want two headers and the body", v, input, got, err)
			}
			kept := strings.NewReplacer("\x00", "\uFFFD").Replace
			if v == V12 && got.Text(kept(name), "missing") != kept(value) {
				t.Errorf("got %q, want %q and %q", got.Headers[0], name, value)
			}
		}
	})
}
