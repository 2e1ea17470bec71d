package streamprotocol

import (
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	st "github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

func TestAWriterLearnsNothingAboutAStreamsMessages(t *testing.T) {
	b := start(t)
	b.publisher()
	bt.AddUser(t, b.Broker, ".*", ".*", "")
	c := b.login("u")
	c.Call(proto.AccessRefused, proto.QueryOffset, "n", "s")
	c.Call(proto.AccessRefused, proto.Stats, "s")
	c.Call(proto.AccessRefused, proto.Subscribe, one, "s", first, uint16(1))
}

func TestANewSecretEndsAPublisherThatMayOnlyRead(t *testing.T) {
	b := start(t)
	b.publisher()
	bt.AddUser(t, b.Broker, "", ".*", ".*")
	c := b.login("u")
	c.Call(proto.OK, proto.DeclarePublisher, one, "", "s")
	bt.AddUser(t, b.Broker, "", "", ".*")
	c.Call(proto.OK, proto.SASLAuthenticate, "PLAIN", st.Plain("u", "u"))
	c.ExpectFields(proto.MetadataUpdate, proto.StreamUnavailable, "s")
}

func TestARefusedDeletionOfASuperStreamKeepsAllPartitions(t *testing.T) {
	b := start(t)
	b.publisher().Call(proto.OK, proto.CreateSuperStream, "my", []string{"my-0", "theirs"}, []string{"0", "1"}, none)
	bt.AddUser(t, b.Broker, "^my", ".*", ".*")
	b.login("u").Call(proto.AccessRefused, proto.DeleteSuperStream, "my")
	if !bt.HasQueue(t, b.Broker, "my-0") {
		t.Error("the refused deletion has deleted a partition, want it kept")
	}
}
