package streamprotocol

import (
	"strings"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	st "github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

func TestAReaderOrAWriterMayStoreAnOffsetAndOthersAreTold(t *testing.T) {
	b := start(t)
	admin := b.publisher()
	bt.AddUser(t, b.Broker, "", "", "^s$")
	c := b.login("u")
	c.Send(proto.StoreOffset, "n", "s", uint64(1))
	expectFields(t, c.Call(proto.OK, proto.QueryOffset, "n", "s"), uint64(1))

	bt.AddUser(t, b.Broker, "", "^s$", "")
	c.Send(proto.StoreOffset, "n", "s", uint64(2))
	c.Call(proto.OK, proto.QuerySequence, "p", "s")

	bt.AddUser(t, b.Broker, "", "", "")
	c.Send(proto.StoreOffset, "n", "s", uint64(3))
	c.ExpectFields(proto.MetadataUpdate, proto.StreamUnavailable, "s")
	expectFields(t, admin.Call(proto.OK, proto.QueryOffset, "n", "s"), uint64(2))

	admin.Send(proto.StoreOffset, strings.Repeat("n", 256), "s", uint64(4))
	var code proto.Code
	admin.Expect(proto.Close, new(uint32), &code)
	if code != proto.PreconditionFailed {
		t.Errorf("a name of 256 bytes got %v, want %v", code, proto.PreconditionFailed)
	}
}

func TestANamedProducerGetsItsSequenceOrNoNumber(t *testing.T) {
	b := start(t)
	former := b.publisher()
	former.Call(proto.OK, proto.DeclarePublisher, two, "p", "s")
	former.Publish(two, 60, "a")
	bt.AddUser(t, b.Broker, "", "^s$", "")
	c := b.login("u")
	expectFields(t, c.Call(proto.OK, proto.QuerySequence, "p", "s"), uint64(60))

	former.Publish(two, 61, "b") // The answer is now out of date.
	c.Call(proto.StreamUnavailable, proto.DeclarePublisher, one, "p", "s")
	expectFields(t, c.Call(proto.OK, proto.QuerySequence, "p", "s"), uint64(61))
	c.Call(proto.OK, proto.DeclarePublisher, one, "p", "s")

	bt.AddUser(t, b.Broker, "", "", "")
	c.Send(proto.QuerySequence, uint32(1), "p", "s")
	c.ExpectEnd()
}

func TestAConsumerThatHasLeftMayStillRaiseItsOffset(t *testing.T) {
	b := start(t)
	former, successor := b.publisher(), b.login("guest")
	former.Subscribe(one, "s", next, single)
	former.ExpectUpdate(one, true)(next)
	successor.Subscribe(one, "s", next, single)
	former.Call(proto.OK, proto.Unsubscribe, one)
	successor.ExpectUpdate(one, true)(next)
	former.Send(proto.StoreOffset, "n", "s", uint64(9))
	former.Send(proto.StoreOffset, "n", "s", uint64(8))
	expectFields(t, former.Call(proto.OK, proto.QueryOffset, "n", "s"), uint64(9))

	tool := b.login("guest")
	tool.Send(proto.StoreOffset, "n", "s", uint64(0))
	expectFields(t, tool.Call(proto.OK, proto.QueryOffset, "n", "s"), uint64(0))
}

func TestAnEmptyFilterValueMeansNone(t *testing.T) {
	c := start(t).publisher()
	for _, value := range []string{"", "red"} {
		c.Write(proto.End(proto.Append(proto.Begin(nil, proto.Publish, 2), one, 1, uint64(0), value, st.Message("<"+value+">")), 0, 0))
		c.Expect(proto.PublishConfirm)
	}
	c.Subscribe(one, "s", first, "filter.0=red match-unfiltered=true")
	c.ExpectChunk(one, "0:<>")
	c.ExpectChunk(one, "1:<red>")
	c.Subscribe(two, "s", first, "filter.0=red")
	c.ExpectChunk(two, "1:<red>")
}
