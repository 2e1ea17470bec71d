package httpserver

import (
	"bytes"
	"compress/gzip"
	"io"
	"net/http"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestALongAnswerIsHeldPackedAndArrivesWhole(t *testing.T) {
	line := []byte("a queue with its counts\n")
	want := bytes.Repeat(line, 10*maxUnpacked/len(line))
	for _, acceptsGzip := range []bool{false, true} {
		a := &answer{header: http.Header{}, packing: packing{from: maxUnpacked}}
		for part := range slices.Chunk(want, 100_000) {
			_, err := a.Write(part)
			testsupport.Must(t, err)
		}
		a.finish(acceptsGzip)
		if a.body.Cap() > maxUnpacked {
			t.Errorf("the answer holds %d bytes for a text of %d", a.body.Cap(), len(want))
		}
		content, length := a.content()
		content = io.LimitReader(content, int64(length))
		if acceptsGzip {
			var err error
			content, err = gzip.NewReader(content)
			testsupport.Must(t, err)
		}
		if got, err := io.ReadAll(content); err != nil || !bytes.Equal(got, want) || (a.header.Get("Content-Encoding") == "gzip") != acceptsGzip {
			t.Errorf("with gzip %v: got %d bytes and the header %v (error: %v), want %d", acceptsGzip, len(got), a.header, err, len(want))
		}
	}
}
