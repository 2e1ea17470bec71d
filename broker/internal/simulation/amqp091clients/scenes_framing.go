package amqp091clients

import (
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// These rules are in docs/contributing/behaviours.md.
var framingScenes = []scene{
	{"methods that do nothing", func(t *tour) {
		t.want(ask[amqp.ChannelFlowOk](t, &amqp.ChannelFlow{Active: true}).Active, "an active flow")
		t.call(&amqp.AccessRequest{Realm: "/data"})
		t.conn.control.call(&amqp.ConnectionUpdateSecret{NewSecret: "guest"})
	}},
	{"features that are not implemented", func(t *tour) {
		for _, request := range []amqp.Method{&amqp.ChannelFlow{}, &amqp.BasicRecover{}, &amqp.BasicQos{PrefetchSize: 1}} {
			t.refuses(amqp.CodeNotImplemented, request)
		}
		t.send(&amqp.BasicPublish{Immediate: true})
		t.closes(amqp.CodeNotImplemented)
	}},
	{"confirms and transactions exclude each other", func(t *tour) {
		for _, request := range []amqp.Method{&amqp.TxSelect{}, &amqp.TxCommit{}, &amqp.TxRollback{}} {
			t.refuses(amqp.CodePreconditionFailed, request)
		}
		t.transact()
		t.refuses(amqp.CodePreconditionFailed, &amqp.ConfirmSelect{})
	}},
	{"the numbers of channels", func(t *tour) {
		t.refuses(amqp.CodeChannelError, &amqp.ChannelOpen{})
		t.conn.write(amqp.AppendMethod(nil, t.number+1, &amqp.TxSelect{}))
		t.closes(amqp.CodeChannelError)
		l := t.login
		l.tune.ChannelMax = 1
		other := t.enter(l)
		other.conn.open()
		other.endedWith(amqp.CodeNotAllowed)
	}},
	{"limits that the broker doesn't accept", func(t *tour) {
		for _, tune := range []amqp.ConnectionTuneOk{{ChannelMax: 5000}, {FrameMax: 1 << 20}, {FrameMax: 4000}} {
			l := t.login
			l.tune.ChannelMax = tune.ChannelMax
			l.tune.FrameMax = tune.FrameMax
			t.refusesLogin(amqp.CodeNotAllowed, l)
		}
	}},
	{"a message that is too large", func(t *tour) {
		t.conn.write(amqp.AppendHeader(beginPublish(t.number), t.number, 1<<30, noProperties))
		t.closes(amqp.CodePreconditionFailed)
	}},
	{"frames that break the protocol", func(t *tour) {
		for range 4 {
			bad := stage.Pick(t.Actor, badFrames(t.number))
			t.conn.write(bad.frames)
			t.closes(bad.code)
		}
	}},
	{"frames behind a channel's close", func(t *tour) {
		q := t.queue(nil)
		t.put(q, "a")
		d := t.fetch(q, "a")
		closed := t.channel
		t.reopen(t.conn)
		closing := amqp.AppendMethod(nil, closed.number, &amqp.ChannelClose{})
		t.conn.write(amqp.AppendAck(closing, closed.number, d.tag, false))
		closed.expect(amqp.IDChannelCloseOk)
		if t.call(&amqp.BasicQos{}) == nil { // The network has split the write, and the ack has come after close-ok.
			t.reopenAfter(amqp.CodeChannelError)
		}
		t.holds(q, "a")
	}},
}

var noProperties = new(amqp.Properties).Append(nil)

func beginPublish(channel uint16) []byte { return amqp.AppendPublish(nil, channel, nil, nil, false) }

type badFrame struct {
	code   uint16
	frames []byte
}

func badFrames(channel uint16) []badFrame {
	frame := func(before []byte, kind uint8, channel uint16, payload ...byte) []byte {
		return amqp.AppendFrame(before, kind, channel, payload)
	}
	header := func() []byte { return amqp.AppendHeader(beginPublish(channel), channel, 1, noProperties) }
	badEnd := amqp.AppendHeartbeat(nil)
	badEnd[len(badEnd)-1] = 0
	return []badFrame{
		{amqp.CodeFrameError, badEnd},
		{amqp.CodeFrameError, frame(nil, 9, channel)},
		{amqp.CodeCommandInvalid, frame(nil, amqp.FrameMethod, channel, 0, 60, 0, 255)},
		{amqp.CodeCommandInvalid, amqp.AppendMethod(nil, channel, &amqp.TxCommitOk{})},
		{amqp.CodeChannelError, amqp.AppendMethod(nil, 0, &amqp.TxSelect{})},
		{amqp.CodeUnexpectedFrame, frame(nil, amqp.FrameBody, 0, 1)},
		{amqp.CodeUnexpectedFrame, frame(nil, amqp.FrameBody, channel, 1)},
		{amqp.CodeUnexpectedFrame, frame(nil, amqp.FrameBody, channel+1, 1)},
		{amqp.CodeUnexpectedFrame, amqp.AppendHeader(nil, channel, 1, noProperties)},
		{amqp.CodeUnexpectedFrame, beginPublish(channel)},
		{amqp.CodeUnexpectedFrame, header()},
		{amqp.CodeUnexpectedFrame, frame(header(), amqp.FrameBody, channel, 1, 2)},
	}
}
