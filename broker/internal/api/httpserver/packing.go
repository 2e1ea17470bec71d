package httpserver

import (
	"bytes"
	"compress/gzip"
	"io"
)

// A long response passes through gzip while it is built, and is unpacked again for a client that doesn't accept that.
// Lists shrink to less than 1/20 of their size. Writing them straight to the socket would save that little memory, but a
// slow client would then hold one of the limiter's slots.

// maxUnpacked is the size in bytes above which a response is packed in any case.
const maxUnpacked = 1 << 20

// packing compresses an answer's body. The zero value never does.
type packing struct {
	from   int          // the size at which packing begins, or 0
	packer *gzip.Writer // nil unless the body is being packed
	length int          // of the unpacked body
	// isOurs is set if the finished body is packed, and the client must not see that.
	isOurs bool
}

func (p *packing) write(body *bytes.Buffer, b []byte) (int, error) {
	p.length += len(b)
	if p.from > 0 && p.length > p.from {
		p.begin(body)
		return p.packer.Write(b)
	}
	return body.Write(b)
}

// begin packs what the body has so far. It is idempotent.
func (p *packing) begin(body *bytes.Buffer) {
	if p.packer != nil {
		return
	}
	unpacked := body.Bytes()
	*body = bytes.Buffer{}
	p.packer, _ = gzip.NewWriterLevel(body, gzip.BestSpeed) // The level is valid, and writes to a buffer can't fail.
	_, _ = p.packer.Write(unpacked)
}

// finish ends the body, and chooses its encoding.
func (a *answer) finish(acceptsGzip bool) {
	p := &a.packing
	sendsPacked := acceptsGzip && p.length >= minCompressed && a.header.Get("Content-Encoding") == ""
	if sendsPacked {
		p.begin(&a.body)
		a.header.Set("Content-Encoding", "gzip")
		a.header.Add("Vary", "Accept-Encoding")
	}
	if p.packer != nil {
		_ = p.packer.Close()
		p.packer, p.isOurs = nil, !sendsPacked
	}
}

// content returns what the client gets.
func (a *answer) content() (content io.Reader, length int) {
	if !a.packing.isOurs {
		return &a.body, a.body.Len()
	}
	unpacker, _ := gzip.NewReader(&a.body) // finish has completed the body.
	return unpacker, a.packing.length
}
