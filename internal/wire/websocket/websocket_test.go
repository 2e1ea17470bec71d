package websocket

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/gobwas/ws"
)

func TestUpgrade(t *testing.T) {
	const headers = "Host: h\r\nUpgrade: websocket\r\nConnection: keep-alive, Upgrade\r\nSec-WebSocket-Version: 13\r\n" +
		"Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\norigin: o\r\nAuthorization: a\r\n"
	for _, c := range []struct {
		path, headers, want string
		accepted            bool
	}{
		{"/ws", headers, "Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=", true}, // The keys come from RFC 6455, 1.3.
		{"/ws/?token=1", headers + "Sec-WebSocket-Protocol: x, b, a\r\n", "Sec-WebSocket-Protocol: b\r\n", true},
		{"/ws", headers + "Cookie: " + strings.Repeat("x", maxRequest/2) + "\r\n", " 101 ", true},
		{"/ws", headers + "Cookie: " + strings.Repeat("x", maxRequest) + "\r\n", "", false},
		{"/ws/info", headers, "no SockJS", false},
		{"/ws", "Host: h\r\n", " 400 ", false},
	} {
		var answer strings.Builder
		_, header, err := Upgrade(struct {
			io.Reader
			io.Writer
		}{strings.NewReader("GET " + c.path + " HTTP/1.1\r\n" + c.headers + "\r\n"), &answer}, Endpoint{Path: "/ws"}, []string{"a", "b"})
		if c.accepted != (err == nil) || !strings.Contains(answer.String(), c.want) {
			t.Errorf("%s: got %q and the error %v, want %q", c.path, &answer, err, c.want)
		}
		if got := fmt.Sprint(header); c.accepted && got != "map[Authorization:[a] Host:[h] Origin:[o]]" {
			t.Errorf("got the headers %s, want Authorization, Host and Origin", got)
		}
	}
}

func TestAnEndpointAdmitsOnlyItsOrigins(t *testing.T) {
	const request = "GET /ws HTTP/1.1\r\nHost: h\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n" +
		"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n"
	endpoint := Endpoint{Path: "/ws", Origins: []string{"https://a.example", "https://b.example"}, HSTS: "max-age=60"}
	for header, admitted := range map[string]bool{
		"":                                      true,
		"Origin: https://b.example\r\n":         true,
		"origin: https://c.example\r\n":         false,
		"Origin: http://a.example\r\n":          false,
		"Origin: https://a.example:8443\r\n":    false,
		"Origin: https://a.example.invalid\r\n": false,
		"Origin: null\r\n":                      false,
	} {
		var answer strings.Builder
		_, _, err := Upgrade(struct {
			io.Reader
			io.Writer
		}{strings.NewReader(request + header + "\r\n"), &answer}, endpoint, nil)
		want := "HTTP/1.1 403 "
		if admitted {
			want = "Strict-Transport-Security: max-age=60\r\n"
		}
		if admitted != (err == nil) || !strings.Contains(answer.String(), want) {
			t.Errorf("%q: got %q and the error %v, want %q", header, &answer, err, want)
		}
	}
}

func masked(op ws.OpCode, final bool, payload string) string {
	return string(ws.MustCompileFrame(ws.MaskFrameWith(ws.NewFrame(op, final, []byte(payload)), [4]byte{1, 2, 3, 4})))
}

// interrupted reaches a deadline at every second read.
type interrupted struct {
	io.Reader
	now bool
}

func (r *interrupted) Read(p []byte) (int, error) {
	if r.now = !r.now; r.now {
		return 0, os.ErrDeadlineExceeded
	}
	return r.Reader.Read(p)
}

// read reads in pieces of the given size. It returns the data, the last pong's payload and the error.
func read(input string, piece int) string {
	r, buffer := Reader{From: &interrupted{Reader: strings.NewReader(input)}}, make([]byte, piece)
	var data, pong []byte
	for {
		n, err := r.Read(buffer)
		data = append(data, buffer[:n]...)
		if frame := r.TakePong(); frame != nil {
			pong = frame[2:]
		}
		if err != nil && err != ErrNoData && err != os.ErrDeadlineExceeded {
			return fmt.Sprintf("%s|%s|%v", data, pong, err)
		}
	}
}

var long = strings.Repeat("12345", 14_000)

var streams = []struct{ name, input, want string }{
	{"text and binary", masked(ws.OpText, true, "a") + masked(ws.OpText, true, "") + masked(ws.OpBinary, true, "\xff"), "a\xff||EOF"},
	{"all sizes of lengths", masked(ws.OpText, true, long[:200]) + masked(ws.OpText, true, long), long[:200] + long + "||EOF"},
	{"a ping among fragments", masked(ws.OpText, false, "a") + masked(ws.OpPing, true, "ping") + masked(ws.OpContinuation, true, "b"), "ab|ping|EOF"},
	{"a pong", masked(ws.OpPong, true, "pong") + masked(ws.OpText, true, "a"), "a||EOF"},
	{"a close", masked(ws.OpText, true, "a") + masked(ws.OpClose, true, "\x03\xe8") + masked(ws.OpText, true, "b"), "a||EOF"},
	{"no mask", masked(ws.OpText, true, "a") + "\x81\x01b", "a||websocket: "},
	{"a long ping", masked(ws.OpPing, true, long[:126]), "||websocket: "},
	{"a stray fragment", masked(ws.OpContinuation, true, "a"), "||websocket: "},
	{"a missing fragment", masked(ws.OpText, false, "a") + masked(ws.OpText, true, "b"), "a||websocket: "},
	{"a negative length", "\x82\xff\x80\x00\x00\x00\x00\x00\x00\x00mask", "||websocket: "},
	{"a huge length", "\x82\xff\x7f\xff\xff\xff\xff\xff\xff\xff\x00\x00\x00\x00a", "a||EOF"},
}

func TestReaderJoinsPayloadsAcrossDeadlines(t *testing.T) {
	for _, c := range streams {
		for _, piece := range []int{1, 3, 1 << 17} {
			if got := read(c.input, piece); !strings.HasPrefix(got, c.want) {
				t.Errorf("%s, in pieces of %d: got %.100q, want %.100q", c.name, piece, got, c.want)
			}
		}
	}
}

func FuzzReader(f *testing.F) {
	for _, c := range streams {
		f.Add(c.input[:min(len(c.input), 300)], uint8(4))
	}
	f.Fuzz(func(t *testing.T, input string, piece uint8) {
		if whole, split := read(input, len(input)+1), read(input, 1+int(piece)); whole != split {
			t.Errorf("the split input gave %q, want %q", split, whole)
		}
	})
}

func TestWrapInsertsAHeader(t *testing.T) {
	for _, size := range []int{0, 125, 126, 65_535, 65_536} {
		for op, more := range map[ws.OpCode]int{ws.OpText: 0, ws.OpBinary: size / 2} {
			got := append(Wrap([]byte("before"+long[:size-more]), len("before"), more, op == ws.OpText), long[size-more:size]...)
			if want := slices.Concat([]byte("before"), ws.MustCompileFrame(ws.NewFrame(op, true, []byte(long[:size])))); !bytes.Equal(got, want) {
				t.Errorf("%d bytes: got %.20q, want %.20q", size, got, want)
			}
		}
	}
}
