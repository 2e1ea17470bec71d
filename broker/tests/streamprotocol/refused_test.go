package streamprotocol

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

func TestTheConfirmAfterARefusedFrameNamesTheStoredMessage(t *testing.T) {
	b := start(t, func(c *broker.Config) { c.MaxMessageSize = 1000 })
	reader := b.publisher()
	reader.Subscribe(two, "s", first, "")
	bt.AddUser(t, b.Broker, "", ".*", ".*")
	c := b.login("u")
	c.Call(proto.OK, proto.DeclarePublisher, one, "", "s")
	expectStored := func(id uint64, word, chunk string) {
		t.Helper()
		c.SendWords(one, id, word)
		var count uint32
		var confirmed uint64
		c.Expect(proto.PublishConfirm, new(uint8), &count, &confirmed)
		if count != 1 || confirmed != id {
			t.Fatalf("the confirm names %d ids from %d on, want only the stored id %d", count, confirmed, id)
		}
		reader.ExpectChunk(two, chunk)
	}

	c.SendWords(one, 1, "small "+strings.Repeat("x", 1100))
	c.ExpectFields(proto.PublishError, one, 2, uint64(1), proto.PreconditionFailed, uint64(2), proto.PreconditionFailed)
	expectStored(3, "a", "0:a")

	bt.AddUser(t, b.Broker, "", "", "")
	c.SendWords(one, 4, "forbidden")
	c.ExpectFields(proto.PublishError, one, 1, uint64(4), proto.AccessRefused)
	bt.AddUser(t, b.Broker, "", ".*", ".*")
	expectStored(5, "b", "1:b")

	c.SendWords(one, 6, "") // A frame without entries gets no answer.
	expectStored(7, "c", "2:c")
	c.ExpectSilence("s")
}
