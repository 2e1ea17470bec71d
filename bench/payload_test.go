package bench

import (
	"errors"
	"testing"
)

func TestStampRoundTrip(t *testing.T) {
	for _, size := range []int{MinimumSize, MinimumSize + 1, 1024} {
		body := newBody(size, 1)
		want := stamp{from: 3, sequence: 1 << 40, sentAt: 5, run: ^uint64(0)}
		want.put(body)
		got, err := readStamp(body)
		if err != nil || got != want {
			t.Errorf("size %d: readStamp returned %+v, %v; want %+v", size, got, err, want)
		}
	}
}

func TestReadStampDetectsBitFlipsAndTruncation(t *testing.T) {
	body := newBody(64, 1)
	stamp{from: 3, sequence: 4, sentAt: 5, run: 6}.put(body)
	for bit := range len(body) * 8 {
		body[bit/8] ^= 1 << (bit % 8)
		if _, err := readStamp(body); !errors.Is(err, errBody) {
			t.Errorf("with bit %d flipped readStamp returned %v, want ErrBody", bit, err)
		}
		body[bit/8] ^= 1 << (bit % 8)
	}
	for length := range body {
		if _, err := readStamp(body[:length]); !errors.Is(err, errBody) {
			t.Errorf("for the first %d bytes readStamp returned %v, want ErrBody", length, err)
		}
	}
}
