package amqp091server

import (
	"bytes"
	"testing"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestPiecesOfALargeBodyFitTheFrameMaxAndTheWritersBuffer(t *testing.T) {
	body := make([]byte, 16<<20)
	for frameMax, want := range map[uint32]int{4 << 10: 4 << 10, 128 << 10: 128 << 10, 8 << 20: 128 << 10} {
		s := sink{&channel{number: 1, conn: &connection{session: session{frameMax: frameMax}}}}
		frame, taken := s.AppendPiece(nil, body, 128<<10)
		if len(frame) != want || !bytes.Equal(frame, amqp.AppendFrame(nil, amqp.FrameBody, 1, body[:taken])) {
			t.Errorf("frame_max %d: a piece of %d bytes has %d encoded, want one body frame of %d", frameMax, taken, len(frame), want)
		}
	}
}
