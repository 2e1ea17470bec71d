package links

import (
	"encoding/binary"
	"io"
	"net"
	"net/http"
	"sync"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// startRewinder returns the address of a relay to a broker. Through it, the messages of a queue have the ids
// 1, 2, 1, 2 and so on, as if the broker resumed from a snapshot of its memory after each second message.
func startRewinder(t *testing.T, address string) string {
	listener := bt.ValueOf[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	var running sync.WaitGroup
	t.Cleanup(func() {
		listener.Close()
		running.Wait()
	})
	running.Go(func() {
		for {
			link, err := listener.Accept()
			if err != nil {
				return
			}
			source, err := net.Dial("tcp", address)
			if err != nil {
				link.Close()
				continue
			}
			running.Go(func() {
				defer source.Close()
				_, _ = io.Copy(source, link) // Any error ends the connection.
			})
			running.Go(func() {
				defer link.Close()
				rewindFrames(link, source)
			})
		}
	})
	return listener.Addr().String()
}

func rewindFrames(link io.Writer, source io.Reader) {
	const frameHead, contentHead = 7, 19
	for {
		frame := make([]byte, frameHead)
		if _, err := io.ReadFull(source, frame); err != nil {
			return
		}
		frame = append(frame, make([]byte, binary.BigEndian.Uint32(frame[3:])+1)...)
		if _, err := io.ReadFull(source, frame[frameHead:]); err != nil {
			return
		}
		if frame[0] == amqp.FrameHeader {
			headers, _ := amqp.RawProperties(frame[contentHead:]).Headers()
			identity, _ := headers.Lookup(entry.IdentityKey)
			if origin, id, ok := entry.CutIdentity(identity.Bytes); ok {
				binary.BigEndian.PutUint64(identity.Bytes[len(origin):], uint64(id-1)%2+1)
			}
		}
		if _, err := link.Write(frame); err != nil {
			return
		}
	}
}

// The link restarts in between, so only the destination can know the earlier messages.
func TestASourceThatReusesIdentitiesLosesNoMessage(t *testing.T) {
	t.Parallel()
	for name, isRedelivered := range map[string]bool{"first deliveries": false, "redeliveries": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newOnceRig(t, "always")
			r.wire = proxy.Start(t, startRewinder(t, r.address))
			in, out := bt.NewClient(t, r.source), bt.NewClient(t, r.destination)
			in.Declare("in", nil)
			r.shovelTo("queue", "out")
			r.finish("a b")
			out.ExpectQueue("out", "a b")
			bt.Request(t, r.destination, bt.Guest, http.MethodDelete, "parameters/shovel/%2F/once", "", http.StatusNoContent)
			wait.For(t, "the shovel to leave", func() bool { return bt.Queue(t, r.source, "in").Consumers == 0 })

			// The first message differs from its predecessor only in a header.
			in.PublishConfirmed("in", amqp091.Publishing{Body: []byte("a"), Headers: amqp091.Table{"n": 2}}, bt.Texts("c")[0])
			if isRedelivered {
				dead := bt.NewClient(t, r.source)
				deliveries := bt.ValueOf[<-chan amqp091.Delivery](t)(dead.Consume("in", "", false, false, false, false, nil))
				bt.Next(t, deliveries)
				bt.Next(t, deliveries)
				bt.Must(t, dead.Close())
			}
			r.shovelTo("queue", "out")
			r.finish("")
			out.ExpectQueue("out", "a c")
			if !r.awaitRunning().ExactlyOnce {
				t.Error("the status says at least once, want exactly once")
			}
		})
	}
}
