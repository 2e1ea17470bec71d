// Package websocket carries a protocol's bytes over WebSocket (RFC 6455), on the server's side.
//
// Unlike the net.Conn of a WebSocket library, a Reader survives a deadline, which is how the broker wakes
// a connection. It needs no buffer and no goroutine, and it never writes.
package websocket

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"

	"github.com/gobwas/ws"
)

// maxRequest bounds the handshake, in bytes. A browser sends all its cookies for the host.
const maxRequest = 64 << 10

// Endpoint says which handshakes a server accepts, and how it answers them.
type Endpoint struct {
	Path string
	// Origins lists the web pages that may connect, as their header Origin names them. An empty list allows all,
	// and so does "*". A client without that header is no browser, and may always connect.
	Origins []string
	HSTS    string // the header Strict-Transport-Security; "" for none
}

// Lists reports whether the list of origins includes a page.
func (e Endpoint) Lists(origin string) bool {
	return slices.Contains(e.Origins, origin) || slices.Contains(e.Origins, "*")
}

// admit checks the headers of a handshake, and returns the further headers of its answer.
func (e Endpoint) admit(request http.Header) (ws.HandshakeHeader, error) {
	origin := request.Get("Origin")
	if len(e.Origins) > 0 && request["Origin"] != nil && !e.Lists(origin) {
		return nil, ws.RejectConnectionError(ws.RejectionStatus(http.StatusForbidden),
			ws.RejectionReason(fmt.Sprintf("allow_origins does not list the origin %.100q", origin)))
	}
	if e.HSTS == "" {
		return nil, nil
	}
	return ws.HandshakeHeaderHTTP{"Strict-Transport-Security": {e.HSTS}}, nil
}

// keptHeaders tell who a client is, and where it comes from.
var keptHeaders = []string{"Origin", "Authorization", "Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Real-Ip"}

// Upgrade answers a client's handshake, and returns a reader of its messages, and its header Host and the
// keptHeaders. It chooses the first subprotocol that the client offers and that is in the list.
func Upgrade(socket io.ReadWriter, at Endpoint, subprotocols []string) (*Reader, http.Header, error) {
	header, request := http.Header{}, lines{bufio.NewReaderSize(io.LimitReader(socket, maxRequest), 1<<10)}
	_, err := ws.Upgrader{
		Protocol: func(name []byte) bool { return slices.Contains(subprotocols, string(name)) },
		OnRequest: func(uri []byte) error {
			if asked, _, _ := bytes.Cut(uri, []byte("?")); string(asked) != at.Path && string(asked) != at.Path+"/" {
				return ws.RejectConnectionError(ws.RejectionStatus(http.StatusNotFound),
					ws.RejectionReason(fmt.Sprintf("this port serves only WebSocket, at the path %s; it has no SockJS", at.Path)))
			}
			return nil
		},
		OnHost: func(host []byte) error {
			header.Set("Host", string(host))
			return nil
		},
		OnHeader: func(key, value []byte) error {
			if name := http.CanonicalHeaderKey(string(key)); slices.Contains(keptHeaders, name) {
				header.Add(name, string(value))
			}
			return nil
		},
		OnBeforeUpgrade: func() (ws.HandshakeHeader, error) { return at.admit(header) },
	}.Upgrade(struct {
		io.Reader
		io.Writer
	}{request, socket})
	r := &Reader{From: socket}
	if early, _ := request.Peek(request.Buffered()); len(early) > 0 { // The client has not waited for the answer.
		r.From = io.MultiReader(bytes.NewReader(early), socket)
	}
	return r, header, err
}

// lines reads at most one line at a time, so that the library reads nothing beyond the request.
type lines struct{ *bufio.Reader }

func (l lines) Read(p []byte) (int, error) {
	if _, err := l.Peek(1); err != nil {
		return 0, err
	}
	buffered, _ := l.Peek(l.Buffered())
	if i := bytes.IndexByte(buffered, '\n'); i >= 0 {
		p = p[:min(len(p), i+1)]
	}
	return l.Reader.Read(p)
}

// ErrNoData is returned by a Read that got only pings or parts of headers. The caller reads again.
var ErrNoData = errors.New("websocket: no data")

// Reader reads the payloads of a client's messages as one stream, whether they are text or binary.
type Reader struct {
	From io.Reader

	partial []byte    // the beginning of the next header
	header  ws.Header // of the current frame
	got     int64     // the bytes of its payload so far
	inFrame bool
	state   ws.State
	control []byte // the payload of the current control frame
	pong    []byte // the answer to the latest ping
	err     error  // sticky
}

// Read implements io.Reader. It reads once. The client's close is io.EOF.
func (r *Reader) Read(p []byte) (n int, err error) {
	if r.err != nil {
		return 0, r.err
	}
	raw, err := r.From.Read(p)
	for in := p[:raw]; r.err == nil && len(in) > 0; {
		if !r.inFrame {
			in = r.readHeader(in)
			if !r.inFrame {
				break
			}
		}
		payload := in[:min(int64(len(in)), r.header.Length-r.got)]
		ws.Cipher(payload, r.header.Mask, int(r.got%4))
		in, r.got = in[len(payload):], r.got+int64(len(payload))
		if r.header.OpCode.IsControl() {
			r.control = append(r.control, payload...)
		} else {
			n += copy(p[n:], payload)
		}
		if r.got == r.header.Length {
			r.endFrame()
		}
	}
	switch {
	case n > 0 || err != nil:
		return n, err
	case r.err != nil:
		return 0, r.err
	}
	return 0, ErrNoData
}

// readHeader uses the input up to the end of a header, and returns the rest.
func (r *Reader) readHeader(in []byte) []byte {
	before := len(r.partial)
	r.partial = append(r.partial, in[:min(len(in), ws.MaxHeaderSize-before)]...)
	from := bytes.NewReader(r.partial)
	h, err := ws.ReadHeader(from)
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		return nil
	}
	if err == nil {
		err = ws.CheckHeader(h, r.state|ws.StateServerSide)
	}
	if err != nil {
		r.err = fmt.Errorf("websocket: %w", err)
		return nil
	}
	in = in[len(r.partial)-from.Len()-before:]
	r.partial, r.header, r.got, r.inFrame = r.partial[:0], h, 0, true
	return in
}

func (r *Reader) endFrame() {
	switch h := r.header; {
	case h.OpCode == ws.OpClose:
		r.err = io.EOF
	case h.OpCode == ws.OpPing:
		r.pong = ws.MustCompileFrame(ws.NewPongFrame(r.control))
	case h.OpCode.IsControl():
	case h.Fin:
		r.state = 0
	default:
		r.state = ws.StateFragmented
	}
	r.inFrame, r.control = false, nil
}

// TakePong returns the frame that answers the latest ping, or nil if none is due.
func (r *Reader) TakePong() (frame []byte) {
	frame, r.pong = r.pong, nil
	return frame
}

// Wrap makes dst[from:] a message, by inserting a header. The message's last bytes, whose number is more,
// may follow later. A text must be UTF-8.
func Wrap(dst []byte, from, more int, isText bool) []byte {
	h := ws.Header{Fin: true, OpCode: ws.OpBinary, Length: int64(len(dst) - from + more)}
	if isText {
		h.OpCode = ws.OpText
	}
	var room [ws.MaxHeaderSize]byte
	dst = slices.Insert(dst, from, room[:ws.HeaderSize(h)]...)
	_ = ws.WriteHeader(bytes.NewBuffer(dst[from:from]), h) // The length is valid, and the buffer has room.
	return dst
}

// AppendClose appends the frame that closes the connection in order.
func AppendClose(dst []byte) []byte { return append(dst, ws.CompiledCloseNormalClosure...) }
