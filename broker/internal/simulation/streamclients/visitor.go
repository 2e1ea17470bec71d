package streamclients

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// The ids of a visitor's publishers and subscriptions.
const one, two uint8 = 1, 2

var (
	none    = map[string]string{}
	atFirst = proto.Offset{Kind: proto.AtFirst}

	errInterrupted = errors.New("a fault has interrupted the scene")
	errEnded       = errors.New("the broker has ended it, as expected")
)

// visitor is one connection of a visit. Each method checks what it gets.
type visitor struct {
	*visit
	c *conn // nil if the visit has failed before
}

// check fails the run unless the condition holds, or the visit has failed before.
func (v *visitor) check(holds bool, format string, args ...any) {
	if v.err == nil && !holds {
		v.err = v.c.violation(format, args...)
	}
}

// excuse abandons the visit if something has happened that only a fault may cause, and there was one.
func (v *visitor) excuse(happened bool) {
	if v.err == nil && happened && v.a.Faults() > 0 {
		v.err = errInterrupted
	}
}

func (v *visitor) write(frame []byte) {
	if v.err == nil {
		v.err = v.c.write(frame)
	}
}

func (v *visitor) send(key proto.Key, fields ...any) { v.write(proto.AppendFrame(nil, key, fields...)) }

func (v *visitor) call(want proto.Code, key proto.Key, fields ...any) (answer proto.Raw) {
	if v.err == nil {
		v.a.Tell("sends the command %d with %.80s to %s", key, fmt.Sprintf("%v", fields), v.c.broker.Name)
		answer, v.err = v.c.call(want, key, fields...)
	}
	return answer
}

// same compares encoded fields.
func (v *visitor) same(got []byte, want ...any) {
	v.check(bytes.Equal(got, proto.Append(nil, want...)), "got the fields %q, want %v", got, want)
}

func (v *visitor) locate(want proto.Code) {
	if v.err == nil {
		_, v.err = v.c.locate(want, v.stream)
	}
}

// expect returns the next frame with the given key. It keeps the frames of other publishers and subscriptions.
func (v *visitor) expect(key proto.Key) proto.Frame {
	for v.err == nil {
		for i, f := range v.c.early {
			if f.Key == key {
				v.c.early = slices.Delete(v.c.early, i, i+1)
				return f
			}
			unavailable := f.Key == proto.PublishError && bytes.HasSuffix(f.Fields, proto.Append(nil, proto.StreamUnavailable))
			v.excuse(unavailable || f.Key == proto.MetadataUpdate)
			v.check(f.Key == proto.Deliver || f.Key == proto.ConsumerUpdate, "got the command %#x with %q, want %#x", f.Key, f.Fields, key)
		}
		if v.err == nil {
			v.a.Tell("waits for the command %d from %s", key, v.c.broker.Name)
			var f proto.Frame
			f, v.err = v.c.receive(nil)
			v.c.early = append(v.c.early, f)
		}
	}
	return proto.Frame{}
}

func (v *visitor) expectFields(key proto.Key, want ...any) { v.same(v.expect(key).Fields, want...) }

// expectSilence waits for the stream's leader, so that the brokers have had time for a frame that must not come.
func (v *visitor) expectSilence(stream string) {
	v.call(proto.OK, proto.Stats, stream)
	if v.err == nil && len(v.c.early) > 0 {
		f := v.c.early[0]
		v.excuse(f.Key == proto.MetadataUpdate)
		v.check(false, "got the command %#x with %.200q, want none", f.Key, f.Fields)
	}
}

// expectEnd waits until the broker closes the socket.
func (v *visitor) expectEnd() {
	if v.err != nil {
		return
	}
	f, err := v.c.await(nil)
	if !errors.Is(err, io.EOF) {
		v.err = err
		v.check(false, "got the command %#x, want the end of the connection", f.Key)
		return
	}
	v.conns = slices.DeleteFunc(v.conns, func(c *conn) bool { return c == v.c })
	v.c.end(errEnded)
}

// expectClose expects a frame Close with a code, and then the end.
func (v *visitor) expectClose(want proto.Code) {
	var got proto.Code
	err := proto.Scan(v.expect(proto.Close).Fields, new(uint32), &got)
	v.check(err == nil && got == want, "the broker closes the connection with %v, want %v", got, want)
	v.expectEnd()
}

// offer sends one message with the publisher "one".
func (v *visitor) offer(id uint64, body string) {
	v.send(proto.Publish, one, 1, id, encodeEntry(nil, []byte(body)))
}

// publish waits for each confirm, so that each word is a chunk. The ids begin at first.
func (v *visitor) publish(first uint64, words string) {
	for i, word := range strings.Fields(words) {
		v.offer(first+uint64(i), word)
		v.expectFields(proto.PublishConfirm, one, 1, first+uint64(i))
	}
}

// subscribe subscribes to the visit's stream, with ample credit. The properties are words of the form key=value.
func (v *visitor) subscribe(id uint8, at proto.Offset, properties string) {
	v.call(proto.OK, proto.Subscribe, id, v.stream, at, uint16(100), streamtest.Words(properties))
}

// nextChunk returns a delivery's chunk, and its messages in the form "0:a 1:b".
func (v *visitor) nextChunk(subscription uint8) (chunks.Chunk, string) {
	f := v.expect(proto.Deliver)
	var d delivery
	if v.err == nil {
		d, v.err = v.c.scanDelivery(f)
	}
	v.check(d.subscription == subscription, "got a chunk for subscription %d, want %d", d.subscription, subscription)
	if v.err != nil {
		return make(chunks.Chunk, chunks.HeaderSize), ""
	}
	var words []string
	for i, body := range d.bodies {
		words = append(words, fmt.Sprintf("%d:%s", d.chunk.First()+uint64(i), body))
	}
	return d.chunk, strings.Join(words, " ")
}

// expectChunks expects one delivery for each text, and returns the chunks' times.
func (v *visitor) expectChunks(subscription uint8, want ...string) (times []int64) {
	for _, text := range want {
		chunk, got := v.nextChunk(subscription)
		v.check(got == text, "subscription %d got the chunk %.80q, want %.80q", subscription, got, text)
		times = append(times, chunk.Time())
	}
	return times
}

// read expects a new subscription to get exactly the given chunks.
func (v *visitor) read(at proto.Offset, properties string, want ...string) (times []int64) {
	v.subscribe(one, at, properties)
	times = v.expectChunks(one, want...)
	v.expectSilence(v.stream)
	v.call(proto.OK, proto.Unsubscribe, one)
	return times
}

// expectTurn expects a ConsumerUpdate, and returns the function that answers it.
func (v *visitor) expectTurn(subscription uint8, active bool) (answer func(proto.Offset)) {
	var correlation uint32
	var id, flag uint8
	err := proto.Scan(v.expect(proto.ConsumerUpdate).Fields, &correlation, &id, &flag)
	v.check(err == nil && id == subscription && (flag == 1) == active,
		"subscription %d got the update %d, want %d to get %t", id, flag, subscription, active)
	return func(at proto.Offset) { v.send(proto.ConsumerUpdate|proto.Response, correlation, proto.OK, at) }
}

// noChunk stands for an offset in the statistics of an empty stream.
const noChunk = ^uint64(0)

// statistics returns the encoded answer to Stats.
func statistics(firstChunk, lastChunk uint64) proto.Raw {
	return proto.Append(nil, 3, "first_chunk_id", firstChunk, "committed_chunk_id", lastChunk, "last_chunk_id", lastChunk)
}

func (v *visitor) expectStatistics(firstChunk, lastChunk uint64) {
	v.same(v.call(proto.OK, proto.Stats, v.stream), statistics(firstChunk, lastChunk))
}

// storeOffset stores an offset, and asks for it. A store has no answer, and may time out without a leader.
func (v *visitor) storeOffset(name string, offset uint64) {
	v.send(proto.StoreOffset, name, v.stream, offset)
	if v.err != nil {
		return
	}
	var code proto.Code
	var answer proto.Raw
	code, answer, v.err = v.c.ask(proto.QueryOffset, name, v.stream)
	stored := code == proto.OK && bytes.Equal(answer, proto.Append(nil, offset))
	v.excuse(!stored && (code == proto.OK || code == proto.NoOffset))
	v.check(stored, "got the offset %x with %v, want %d", answer, code, offset)
}

func (v *visitor) expectOffset(name string, want uint64) {
	v.same(v.call(proto.OK, proto.QueryOffset, name, v.stream), want)
}
