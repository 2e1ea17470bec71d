package streamclients

import (
	"math"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// These scenes are about the ways to read a stream alone.

func startEverywhere(v *visit) {
	c, reader := v.create(none), v.connect(guest)
	c.publish(1, "a")
	c.send(proto.Publish, one, 1, uint64(2), encodeEntry(nil, []byte("b"), []byte("c")))
	c.expectFields(proto.PublishConfirm, one, 1, uint64(2))
	reader.expectStatistics(0, 1)
	reader.read(proto.Offset{Kind: proto.AtLast}, "", "1:b 2:c")
	reader.read(streamtest.At(2), "", "1:b 2:c")

	reader.subscribe(one, proto.Offset{Kind: proto.AtNext}, "")
	c.publish(3, "d")
	reader.expectChunks(one, "3:d")
	reader.call(proto.OK, proto.Unsubscribe, one)

	reader.call(proto.OK, proto.Subscribe, two, v.stream, atFirst, uint16(1))
	reader.expectChunks(two, "0:a")
	reader.expectSilence(v.stream)
	reader.send(proto.Credit, two, uint16(2))
	reader.expectChunks(two, "1:b 2:c", "3:d")
}

func startAtATime(v *visit) {
	at := func(millis int64) proto.Offset { return proto.Offset{Kind: proto.AtTime, Value: uint64(millis)} }
	c, reader := v.create(none), v.connect(guest)
	c.publish(1, "a")
	v.a.Rest(5*time.Millisecond, 50*time.Millisecond)
	c.publish(2, "b")
	times := reader.read(at(0), "", "0:a", "1:b")
	reader.read(at(math.MaxInt64), "")
	reader.excuse(times[1] <= times[0]) // A wall clock has stepped back.
	reader.check(times[1] > times[0], "the chunks have the times %v, want rising ones", times)

	reader.subscribe(one, at(times[1]), "")
	c.publish(3, "c")
	_, got := reader.nextChunk(one)
	reader.excuse(got == "2:c") // After a step back, earlier chunks count as older.
	reader.check(got == "1:b", "a search for the time of the second chunk finds %q", got)
}

func filterChunks(v *visit) {
	c, reader := v.create(streamtest.Words("stream-filter-size-bytes=64")), v.connect(guest)
	for i, value := range []string{"red", "green", "", "blue"} {
		frame := proto.Append(proto.Begin(nil, proto.Publish, 2), one, 1, uint64(i), value, encodeEntry(nil, []byte(value)))
		c.write(proto.End(frame, 0, 0))
		c.expectFields(proto.PublishConfirm, one, 1, uint64(i))
	}
	c.publish(4, "plain")
	reader.read(atFirst, "filter.0=red filter.1=blue", "0:red", "3:blue")
	reader.read(atFirst, "filter.0=green match-unfiltered=true", "1:green", "2:", "4:plain")
	reader.read(atFirst, "filter.0=green match-unfiltered=yes", "1:green")
}

func storeOffsets(v *visit) {
	c, other := v.create(none), v.connect(guest)
	c.call(proto.NoOffset, proto.QueryOffset, "n", v.stream)
	for _, offset := range []uint64{5, 0} { // Without turns, an offset may also fall.
		c.storeOffset("n", offset)
		other.expectOffset("n", offset)
	}
	c.call(proto.NoOffset, proto.QueryOffset, "another", v.stream)
	c.send(proto.StoreOffset, "n", v.stream+"-missing", uint64(1))
	c.expectSilence(v.stream)
}
