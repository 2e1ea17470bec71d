package streamclients

import (
	"bytes"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// These scenes are about streams and super streams as a whole.

func createAndDelete(v *visit) {
	c, other := v.connect(guest), v.connect(guest)
	arguments := streamtest.Words("max-age=1D queue-leader-locator=balanced unknown=ignored")
	c.locate(proto.NoStream)
	c.call(proto.OK, proto.Create, v.stream, arguments)
	other.locate(proto.OK)
	other.call(proto.StreamExists, proto.Create, v.stream, arguments)
	other.call(proto.PreconditionFailed, proto.Create, v.stream, streamtest.Words("max-age=2D"))
	other.call(proto.OK, proto.DeclarePublisher, one, "p", v.stream)
	other.publish(7, "old")
	other.subscribe(one, atFirst, "")
	other.expectChunks(one, "0:old")

	c.call(proto.OK, proto.Delete, v.stream)
	other.expectFields(proto.MetadataUpdate, proto.StreamUnavailable, v.stream)
	other.call(proto.OK, proto.Unsubscribe, one)
	other.call(proto.NoPublisher, proto.DeletePublisher, one)
	c.call(proto.NoStream, proto.Delete, v.stream)

	// A new stream of the same name remembers nothing.
	c = v.create(none)
	c.expectStatistics(noChunk, noChunk)
	other.same(other.call(proto.OK, proto.QuerySequence, "p", v.stream), uint64(0))
	c.publish(1, "new")
	other.read(atFirst, "", "0:new")
}

func routeOverPartitions(v *visit) {
	c, other := v.connect(guest), v.connect(guest)
	streams, keys := []string{v.stream + "-z", v.stream + "-a"}, []string{"x", "y"}
	c.call(proto.PreconditionFailed, proto.CreateSuperStream, v.stream, streams, keys[:1], none)
	c.call(proto.OK, proto.CreateSuperStream, v.stream, streams, keys, none)
	c.call(proto.StreamExists, proto.CreateSuperStream, v.stream, streams, keys, none)
	other.same(other.call(proto.OK, proto.Partitions, v.stream), streams)
	other.same(other.call(proto.OK, proto.Route, "y", v.stream), streams[1:])
	other.same(other.call(proto.OK, proto.Route, "unknown", v.stream), []string{})

	other.call(proto.OK, proto.DeleteSuperStream, v.stream)
	c.call(proto.NoStream, proto.Partitions, v.stream)
	c.call(proto.NoStream, proto.Stats, streams[0])
	c.call(proto.NoStream, proto.DeleteSuperStream, v.stream)
}

func retainBySize(v *visit) {
	c := v.create(streamtest.Words("stream-max-segment-size-bytes=500 max-length-bytes=1000"))
	// Two chunks fill a segment, and the limit has room for one closed segment beside the open one.
	body := strings.Repeat("x", 300)
	c.publish(1, strings.Repeat(body+" ", 5))
	// A step of the date closes the segment early.
	c.excuse(!bytes.Equal(c.call(proto.OK, proto.Stats, v.stream), statistics(2, 4)))
	c.expectStatistics(2, 4)
	// A copy may lag, and still have the removed chunks.
	reader := v.connect(guest)
	reader.subscribe(one, streamtest.At(1), "")
	chunk, _ := reader.nextChunk(one)
	if chunk.First() == 1 {
		chunk, _ = reader.nextChunk(one)
	}
	reader.check(chunk.First() == 2, "got the chunk at offset %d, want the oldest one, at 2", chunk.First())
	reader.expectChunks(one, "3:"+body, "4:"+body)
}

func retainByAge(v *visit) {
	c := v.create(streamtest.Words("max-age=1s"))
	began := time.Now()
	c.publish(1, "old")
	for v.err == nil && bytes.Equal(c.call(proto.OK, proto.Stats, v.stream), statistics(0, 0)) {
		v.a.Rest(200*time.Millisecond, 400*time.Millisecond)
	}
	c.expectStatistics(noChunk, noChunk)
	age := time.Since(began)
	c.excuse(age < time.Second) // Most wall clocks may have stepped while all brokers were down.
	c.check(age >= time.Second, "a message was removed after %v, want after 1s", age)
}

func claimAName(v *visit) {
	v.create(none)
	former, later := v.connect(guest), v.connect(guest)
	former.call(proto.OK, proto.DeclarePublisher, one, "p", v.stream)
	former.call(proto.PreconditionFailed, proto.DeclarePublisher, two, "p", v.stream)
	former.publish(1, "a")

	// The Go client asks before it declares, and must not get to use a sequence that has changed since.
	later.same(later.call(proto.OK, proto.QuerySequence, "p", v.stream), uint64(1))
	former.publish(2, "b")
	later.call(proto.StreamUnavailable, proto.DeclarePublisher, one, "p", v.stream)
	later.call(proto.OK, proto.DeclarePublisher, one, "p", v.stream)

	former.offer(3, "late")
	former.expectFields(proto.MetadataUpdate, proto.StreamUnavailable, v.stream)
	later.same(later.call(proto.OK, proto.QuerySequence, "p", v.stream), uint64(2))
	later.publish(2, "dropped c")
	former.read(atFirst, "", "0:a", "1:b", "2:c")
}
