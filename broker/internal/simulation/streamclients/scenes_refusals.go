package streamclients

import (
	"strings"

	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// These scenes are about requests that a broker must refuse.

var longName = strings.Repeat("n", 256)

func askTheImpossible(v *visit) {
	c, missing, queue := v.create(none), v.stream+"-missing", v.a.Queues[0].Name
	c.call(proto.PreconditionFailed, proto.Create, "amq.reserved", none)
	c.call(proto.PreconditionFailed, proto.Create, missing, streamtest.Words("max-length-bytes=many"))
	c.call(proto.PreconditionFailed, proto.Create, missing, streamtest.Words("max-age=soon"))
	c.call(proto.PreconditionFailed, proto.Open, "/")
	c.call(proto.NoStream, proto.Stats, "")
	c.call(proto.NoStream, proto.QuerySequence, "p", missing)
	c.call(proto.NoStream, proto.QueryOffset, "n", missing)
	c.call(proto.PreconditionFailed, proto.QueryOffset, longName, v.stream)

	c.call(proto.NoStream, proto.DeclarePublisher, two, "", queue)
	c.call(proto.PreconditionFailed, proto.DeclarePublisher, one, "", v.stream)
	c.call(proto.PreconditionFailed, proto.DeclarePublisher, two, longName, v.stream)
	c.call(proto.OK, proto.DeletePublisher, one)
	c.offer(1, "a")
	c.expectFields(proto.PublishError, one, 1, uint64(1), proto.NoPublisher)
	c.expectStatistics(noChunk, noChunk)

	c.call(proto.NoStream, proto.Subscribe, one, missing, atFirst, uint16(1))
	c.call(proto.PreconditionFailed, proto.Subscribe, one, v.stream, atFirst, uint16(1), streamtest.Words("single-active-consumer=true"))
	c.call(proto.NoSubscription, proto.Unsubscribe, one)
	c.send(proto.Credit, one, uint16(1))
	c.expectFields(proto.Credit|proto.Response, proto.NoSubscription, one)
}

func actWithoutPermission(v *visit) {
	v.create(none)
	reader, writer := v.connect(onlyReads), v.connect(onlyWrites)
	reader.call(proto.AccessRefused, proto.Create, v.stream+"-other", none)
	reader.call(proto.AccessRefused, proto.Delete, v.stream)
	reader.call(proto.AccessRefused, proto.DeclarePublisher, one, "", v.stream)
	reader.call(proto.AccessRefused, proto.CreateSuperStream, v.stream, []string{v.stream + "-0"}, []string{"0"}, none)
	reader.call(proto.AccessRefused, proto.DeleteSuperStream, superStream)
	writer.call(proto.AccessRefused, proto.Subscribe, one, v.stream, atFirst, uint16(1))
	writer.call(proto.AccessRefused, proto.QueryOffset, "n", v.stream)
	writer.call(proto.AccessRefused, proto.Stats, v.stream)

	writer.call(proto.OK, proto.DeclarePublisher, one, "p", v.stream)
	writer.publish(4, "a")
	writer.same(writer.call(proto.OK, proto.QuerySequence, "p", v.stream), uint64(4))
	reader.read(atFirst, "", "0:a")
	reader.storeOffset("n", 0)
}

func failToLogIn(v *visit) {
	refusals := []struct {
		code      proto.Code
		mechanism string
		secret    []byte
	}{
		{proto.LoginRefused, "PLAIN", streamtest.Plain(onlyReads, "wrong")},
		{proto.SASLError, "PLAIN", []byte("malformed")},
		{proto.UnknownMechanism, "EXTERNAL", nil},
	}
	for _, r := range refusals {
		c := v.dial()
		c.same(c.call(proto.OK, proto.SASLHandshake), []string{"PLAIN"})
		c.call(r.code, proto.SASLAuthenticate, r.mechanism, r.secret)
		c.expectEnd()
	}

	c := v.dial()
	c.send(proto.Open, uint32(1), "/")
	c.expectEnd()

	c = v.dial()
	if v.err == nil {
		v.err = c.c.login(guest)
	}
	c.call(proto.VhostRefused, proto.Open, "missing")
	c.expectEnd()
}

func renewSecrets(v *visit) {
	refusals := []struct {
		code                      proto.Code
		mechanism, user, password string
	}{
		{proto.LoginRefused, "PLAIN", onlyReads, "wrong"},
		{proto.UserChanged, "PLAIN", guest, guest},
		{proto.MechanismChanged, "EXTERNAL", onlyReads, onlyReads},
	}
	for _, r := range refusals {
		c := v.connect(onlyReads)
		c.same(c.call(proto.OK, proto.SASLHandshake), []string{"PLAIN"})
		c.call(proto.OK, proto.SASLAuthenticate, "PLAIN", streamtest.Plain(onlyReads, onlyReads))
		c.call(r.code, proto.SASLAuthenticate, r.mechanism, streamtest.Plain(r.user, r.password))
		c.expectClose(proto.PreconditionFailed)
	}
}

func sendBadFrames(v *visit) {
	creator := v.create(none)
	refusals := []struct {
		code  proto.Code
		frame []byte
	}{
		{proto.UnknownFrame, proto.AppendFrame(nil, 99)},
		{proto.UnknownFrame, proto.AppendFrame(nil, proto.Publish, one, 2, uint64(1), encodeEntry(nil, []byte("the next one is missing")))},
		{proto.FrameTooLarge, proto.Append(nil, frameMax+1)},
		{proto.PreconditionFailed, proto.AppendFrame(nil, proto.StoreOffset, longName, v.stream, uint64(1))},
	}
	for _, r := range refusals {
		c := v.connect(guest)
		c.call(proto.OK, proto.DeclarePublisher, one, "", v.stream)
		c.write(r.frame)
		c.expectClose(r.code)
	}
	creator.expectStatistics(noChunk, noChunk)
}
