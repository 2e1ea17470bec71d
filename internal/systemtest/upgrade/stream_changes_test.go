package upgrade

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// This file writes and checks the state of streams that format level 5 has added.

// cut removes the first chunks of a stream, so that it begins within a segment. It also sets one offset
// and deletes another, as an operator does.
func (w *writer) cut(s *stream, chunks int) {
	api, path := w.http(w.running[0]), "/api/queues/%2F/"+s.Name
	s.Chunks = s.Chunks[chunks:]
	call(w.t, "POST", api, path+"/cut", object{"offset": s.Chunks[0].First}, nil)
	for _, name := range []string{"set", "deleted"} {
		call(w.t, "PUT", api, path+"/offsets?name="+name, object{"offset": s.Next - 2}, nil)
	}
	call(w.t, "DELETE", api, path+"/offsets?name=deleted", nil, nil)
	s.Offsets["set"] = s.Next - 2
}

// singleActive is the name of a stream's single active consumers.
const singleActive = "single"

// storeInTurn lets a single active consumer take its turn, and store the offset of the newest message.
func (s *stream) storeInTurn(c *streamtest.Client) {
	c.T.Helper()
	const subscription = uint8(1)
	next := proto.Offset{Kind: proto.AtNext}
	c.Subscribe(subscription, s.Name, next, "single-active-consumer=true name="+singleActive)
	c.ExpectUpdate(subscription, true)(next)
	s.store(c, singleActive)
	c.Call(proto.OK, proto.Unsubscribe, subscription)
}

// compareOffsets checks that a stream has no stored offsets other than the expected ones.
func (r *reader) compareOffsets(api string, s *stream) {
	r.t.Helper()
	var stored apitypes.StoredOffsets
	call(r.t, "GET", api, "/api/queues/%2F/"+s.Name+"/offsets", nil, &stored)
	got := make(map[string]uint64)
	for _, o := range stored.Offsets {
		got[o.Name] = uint64(o.Offset)
	}
	if first := s.Chunks[0].First; stored.First != first || stored.Next != s.Next+s.jumped || !maps.Equal(got, s.Offsets) {
		r.t.Errorf(systemtest.BrokenPromise+"stream %s has %+v, want the messages from %d up to %d, and the offsets %v", s.Name, stored, first, s.Next+s.jumped, s.Offsets)
	}
}

// compareValues reads a stream as a link does, and compares the filter values.
func (r *reader) compareValues(broker int, s *stream) {
	r.t.Helper()
	connection, err := amqp091.DialConfig("amqp://guest:guest@"+r.amqp[broker], amqp091.Config{Properties: amqp091.Table{"mirrormq_link": true}})
	must(r.t, err)
	defer connection.Close()
	ch := open(r.t, connection)
	must(r.t, ch.Qos(allMessages, 0, false))
	deliveries, err := ch.Consume(s.Name, "", false, false, false, false, amqp091.Table{"x-stream-offset": "first"})
	must(r.t, err)
	for _, c := range s.Chunks {
		for _, body := range c.Bodies {
			if got, _ := next(r.t, deliveries).Headers["x-stream-filter-value"].(string); got != c.Filter {
				r.t.Errorf(systemtest.BrokenPromise+"the message %q of stream %s has the filter value %q, want %q", body, s.Name, got, c.Filter)
			}
		}
	}
}

// gapped is a stream in the vhost / that had three messages, and has lost the second one.
type gapped struct {
	Name string `json:"name"`
	// Restored is set if the gap comes from a backup. No repair can close it, so no broker reports it.
	Restored bool `json:"restored,omitempty"`
}

// gapSegment is the size of a gapped stream's segments. Each message fills one.
const gapSegment = 200

func (g gapped) body(offset int64) []byte {
	return fmt.Appendf(nil, "%s %d %s", g.Name, offset, strings.Repeat(".", gapSegment))
}

// fillGapped creates the stream, still with all its messages.
func (w *writer) fillGapped(g gapped) {
	ch := w.channel("/")
	_, err := ch.QueueDeclare(g.Name, true, false, false, false, amqp091.Table{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": gapSegment})
	must(w.t, err)
	for offset := range int64(3) {
		w.send("/", "", g.Name, amqp091.Publishing{Body: g.body(offset)})
	}
	for _, i := range w.running {
		wait.For(w.t, "the last segment of "+g.Name, func() bool { return w.segmentWith(i, g.body(2)) != "" })
	}
}

// segmentWith returns the path of a broker's segment that holds the text, or "".
func (w *writer) segmentWith(broker int, text []byte) string {
	segments, err := filepath.Glob(filepath.Join(w.brokers.Brokers[broker].Config.DataDir(), "streams", "*", "*", "*.segment"))
	must(w.t, err)
	for _, path := range segments {
		if content, _ := os.ReadFile(path); bytes.Contains(content, text) { // The broker may have deleted it.
			return path
		}
	}
	return ""
}

// loseSegment deletes the second message at all brokers.
func (w *writer) loseSegment(g gapped) {
	for i := range w.brokers.Brokers {
		must(w.t, os.Remove(w.segmentWith(i, g.body(1))))
	}
	w.manifest.Gapped = append(w.manifest.Gapped, g)
}

// restoredGap leaves a stream that a backup with a gap has restored.
func (w *writer) restoredGap(life string) {
	g := gapped{Name: life + ".gap.restored", Restored: true}
	w.fillGapped(g)
	w.loseSegment(g)
	file := filepath.Join(w.t.TempDir(), "backup")
	w.commandWithCode(withGaps, "backup", "--queue", g.Name, file)
	call(w.t, "DELETE", w.http(w.running[0]), "/api/queues/%2F/"+g.Name, nil, nil)
	w.command("restore", file)
}

// awaitGaps waits until all brokers have noticed the gap.
func (w *writer) awaitGaps(g gapped) {
	for i, name := range w.manifest.Brokers {
		awaitGap(w.t, w.http(i), name, g)
	}
}

// awaitGap waits until a broker reports the gap.
func awaitGap(t *testing.T, api, broker string, g gapped) {
	t.Helper()
	wait.For(t, "the gap of "+g.Name+" at "+broker, func() bool {
		var node apitypes.Node
		call(t, "GET", api, "/api/nodes/"+broker, nil, &node)
		return slices.Contains(node.Log.StreamGaps, apitypes.StreamGap{Vhost: "/", Queue: g.Name, First: 1, Last: 1})
	})
}

// compareGaps reads the messages on both sides of each gap, through every broker.
func (r *reader) compareGaps() {
	r.t.Helper()
	for broker := range r.amqp {
		for _, g := range r.manifest.Gapped {
			if !g.Restored {
				awaitGap(r.t, r.http[broker], r.manifest.Brokers[broker], g)
			}
			r.readAroundGap(broker, g)
		}
	}
}

func (r *reader) readAroundGap(broker int, g gapped) {
	r.t.Helper()
	ch := connect(r.t, r.amqp[broker], "/")
	must(r.t, ch.Qos(2, 0, false))
	deliveries, err := ch.Consume(g.Name, "", false, false, false, false, amqp091.Table{"x-stream-offset": int64(0)})
	must(r.t, err)
	for _, offset := range []int64{0, 2} {
		if d := next(r.t, deliveries); !bytes.Equal(d.Body, g.body(offset)) {
			r.t.Fatalf(systemtest.BrokenPromise+"stream %s has %q at the offset %d, want %q", g.Name, d.Body, offset, g.body(offset))
		}
	}
}
