package streamclients

import (
	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// These scenes are about single active consumers.

const member = "single-active-consumer=true name=n"

// sharePartitions uses one broker, so that one clock decides which consumer is the older one.
func sharePartitions(v *visit) {
	super := v.stream + "-super"
	older := v.connect(guest)
	younger := v.connectBeside(older)
	older.call(proto.OK, proto.CreateSuperStream, super, []string{v.stream + "-0", v.stream}, []string{"0", "1"}, none)
	older.call(proto.OK, proto.DeclarePublisher, one, "", v.stream)
	older.publish(1, "a b")
	older.subscribe(one, atFirst, member+" super-stream="+super)
	older.expectTurn(one, true)(proto.Offset{Kind: proto.AsSubscribed})
	older.expectChunks(one, "0:a", "1:b")

	// The second partition goes to the second consumer, but only after the first one's answer.
	younger.subscribe(one, atFirst, member+" super-stream="+super)
	stop := older.expectTurn(one, false)
	older.publish(3, "c")
	older.storeOffset("n", 1)
	younger.expectSilence(v.stream)
	stop(proto.Offset{})
	younger.expectTurn(one, true)(streamtest.At(2))
	younger.expectChunks(one, "2:c")
	older.expectSilence(v.stream)
	older.send(proto.StoreOffset, "n", v.stream, uint64(2))
	older.expectOffset("n", 1)

	younger.call(proto.OK, proto.Unsubscribe, one)
	older.expectTurn(one, true)(proto.Offset{Kind: proto.AtLast})
	older.expectChunks(one, "2:c")
	younger.call(proto.OK, proto.DeleteSuperStream, super)
	older.expectFields(proto.MetadataUpdate, proto.StreamUnavailable, v.stream)
}

// storeAfterLeaving plays the Java client, whose last offset may follow its Unsubscribe. It may only rise then.
func storeAfterLeaving(v *visit) {
	former, later := v.create(none), v.connect(guest)
	former.subscribe(one, atFirst, member)
	former.expectTurn(one, true)(atFirst)
	later.subscribe(one, atFirst, member)
	former.call(proto.OK, proto.Unsubscribe, one)
	later.expectTurn(one, true)(atFirst)
	later.storeOffset("n", 5)
	former.send(proto.StoreOffset, "n", v.stream, uint64(3))
	former.expectSilence(v.stream)
	later.expectOffset("n", 5)
	former.storeOffset("n", 7)
}
