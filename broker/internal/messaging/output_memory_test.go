package messaging

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/outbox"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// entryBodies keeps an entry of 512 KiB for its one message. It wipes the body when it frees that entry.
type entryBodies struct {
	oneBody
	headers, loaded []byte
}

func (b *entryBodies) Content(entry.GroupID, entry.Ref) (entry.Content, error) {
	b.loaded = append(make([]byte, 0, 512<<10), b.body...)
	return entry.Content{Properties: b.headers, Body: b.loaded}, nil
}

func (b *entryBodies) Size() int         { return cap(b.loaded) }
func (b *entryBodies) StopReadingAhead() { b.Release() }

func (b *entryBodies) Release() {
	clear(b.loaded)
	b.loaded = nil
}

// bareBodies is a protocol that writes headers and bodies of any size, and nothing else.
type bareBodies struct{ pieces }

func (bareBodies) AppendDelivery(dst []byte, d Delivery) []byte {
	return append(append(dst, d.Properties...), d.Body...)
}

// stalledReader is a client whose writer is blocked within a message.
type stalledReader struct {
	net.Conn
	connection *Connection
	bodies     *entryBodies
}

func stallReader(t *testing.T, s *Service, body []byte) stalledReader {
	return stallWithHeaders(t, s, nil, body)
}

func stallWithHeaders(t *testing.T, s *Service, headers, body []byte) stalledReader {
	client, socket := net.Pipe()
	t.Cleanup(func() { client.Close() })
	c := newClient(s, socket)
	s.connections.add(c)
	ch := newChannel(c, 1, 1, bareBodies{pieces{size: len(body)}})
	q := &topology.Queue{Name: "q"}
	to := &consumer{channel: ch, queue: q, maxUnwritten: 512, channelQueue: &channelQueue{buffer: &groupBuffer{}, channel: ch, queue: q}}
	bodies := &entryBodies{oneBody: oneBody{body: body}, headers: headers}
	w := newWriter(c.life.start(t.Context()), c)
	w.bodies = bodies
	go func() {
		w.slot.Begin()
		defer w.slot.End()
		one := delivery{to: to, ref: entry.Ref{Size: uint32(len(body))}}
		_ = w.write(&outgoing{Deliveries: []delivery{one}, Segments: []outbox.Segment[bodyOutput]{{Deliveries: 1}}}) // The test may close the socket.
	}()
	synctest.Wait()
	return stalledReader{client, c, bodies}
}

func TestManyStalledReadersKeepLittleAndMissNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, body := newTestService(nil, nil), make([]byte, 60_000)
		s.held.Output.Limit = 4 << 20
		s.held.ReadAhead.Limit = s.held.Output.Limit / 4
		_, _ = rand.NewChaCha8([32]byte{}).Read(body)
		readers, entries := make([]stalledReader, 100), 0
		for i := range readers {
			readers[i] = stallReader(t, s, body)
			entries += readers[i].bodies.Size()
		}
		if buffers := s.held.Output.Used(); buffers > 3<<20 || entries > 3<<20 {
			t.Errorf("the readers keep %d bytes of buffers and %d of entries, want at most 3 MiB of each", buffers, entries)
		}
		<-time.After(2 * quietTime)
		for i := len(readers) - 1; i >= 0; i-- { // The first ones keep the budget used up.
			if r := readers[i]; r.connection.HasLeft() || !bytes.Equal(readBody(t, r, len(body)), body) {
				t.Errorf("reader %d is disconnected or has a wrong body, want it to get its message", i)
			}
		}
		synctest.Wait()
		if left := s.held.Output.Used() + s.held.ReadAhead.Used(); left != 0 {
			t.Errorf("%d bytes still count, want 0", left)
		}
	})
}

func TestBeyondTheLimitOfOutputOnlyStalledReadersAreClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, body := newTestService(nil, nil), make([]byte, 60_000)
		s.held.Output.Limit = 1
		s.held.ReadAhead.Limit = s.held.Output.Limit / 4
		stalled, slow, idle := stallReader(t, s, body), stallReader(t, s, body), newClient(s, io.Discard)
		s.connections.add(idle)
		for range 3 {
			if stalled.connection.HasLeft() {
				t.Error("the stalled reader is closed early, want it to have quietTime")
			}
			<-time.After(quietTime / 2)
			readBody(t, slow, narrow.piece)
		}
		if got := [3]bool{stalled.connection.HasLeft(), slow.connection.HasLeft(), idle.HasLeft()}; got != [3]bool{true, false, false} {
			t.Errorf("the stalled, the slow and the idle client are closed: %v, want only the first", got)
		}
	})
}

// Regression test: thousands of stalled readers got a broker killed before it could close them.
func TestLargeHeadersWaitForRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, headers, body := newTestService(nil, nil), make([]byte, 100_000), []byte("body")
		s.held.Output.Limit = 1 << 20
		s.held.ReadAhead.Limit = s.held.Output.Limit / 4
		readers := make([]stalledReader, 100)
		for i := range readers {
			readers[i] = stallWithHeaders(t, s, headers, body)
		}
		if got := s.held.Output.Used(); got > 1<<20+200_000 {
			t.Errorf("the readers keep %d bytes, want at most the limit and one message", got)
		}
		readBody(t, stallReader(t, s, body), len(body)) // A message without large headers doesn't wait.
		var reading sync.WaitGroup
		for _, r := range readers {
			reading.Go(func() {
				if !bytes.HasSuffix(readBody(t, r, len(headers)+len(body)), body) {
					t.Error("a reader has a wrong body, want its message")
				}
			})
		}
		reading.Wait()
	})
}
