package transport

import (
	"bytes"
	"encoding/binary"
	"net"
	"slices"
	"testing"

	"github.com/gobwas/ws"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

type recordingConn struct {
	net.Conn
	written bytes.Buffer
}

func (c *recordingConn) Write(b []byte) (int, error) { return c.written.Write(b) }

func TestAMessageHasWholeFramesHoweverTheyAreWritten(t *testing.T) {
	sizeOf := func(b []byte) int { return int(binary.BigEndian.Uint32(b)) }
	output := []byte("AMQP\x00\x01\x00\x00")
	ends := []int{len(output)}
	for _, size := range []int{8, 100, 20_000, 20_000, 9, 100_000, 8} {
		output = append(binary.BigEndian.AppendUint32(output, uint32(size)), make([]byte, size-4)...)
		ends = append(ends, len(output))
	}
	for _, piece := range []int{1, 7, 1000, len(output)} {
		conn := new(recordingConn)
		w := &WebStream{conn: conn, sizeOf: sizeOf}
		for b := range slices.Chunk(output, piece) {
			w.pong.Store(new(slices.Clone(ws.CompiledPong)))
			testsupport.Must(t, w.write(b))
		}
		var joined []byte
		var sizes []int
		for conn.written.Len() > 0 {
			header, err := ws.ReadHeader(&conn.written)
			testsupport.Must(t, err)
			f := ws.Frame{Header: header, Payload: conn.written.Next(int(header.Length))}
			if f.Header.OpCode == ws.OpPong {
				continue
			}
			joined = append(joined, f.Payload...)
			sizes = append(sizes, len(f.Payload))
			if !slices.Contains(ends, len(joined)) {
				t.Fatalf("in pieces of %d, a message ends at byte %d, want one of %v", piece, len(joined), ends)
			}
		}
		if !bytes.Equal(joined, output) {
			t.Errorf("in pieces of %d, the messages differ from the output", piece)
		}
		if want := []int{8, 20_108, 20_009, 100_000, 8}; piece == len(output) && !slices.Equal(sizes, want) {
			t.Errorf("the messages have the sizes %v, want %v", sizes, want)
		}
	}
}
