package amqp10clients

import (
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	wire "github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

var refusalScenes = []scene{
	{name: "refused links", play: (*tour).attachInVain},
	{name: "refused transfers", play: (*tour).transferInVain},
	{name: "errors of sessions", play: (*tour).breakSessions},
	{name: "an error of the connection", play: (*tour).breakConnection},
	{name: "a refused handshake", play: (*tour).breakHandshake, ofHandshake: true},
}

// transactionalState is the descriptor of a delivery's state within a transaction (section 4.5.8).
const transactionalState = 0x34

func (t *tour) attachInVain() {
	queue := queueAddress(t.declareQueue("q", nil))
	missing := t.prefix + "missing"
	second := fields{attachRcvSettleMode: modeSecond}
	for _, c := range []struct {
		attach            func(terminus, unusual fields) *link
		terminus, unusual fields
		condition         string
	}{
		{t.sender, address(queueAddress(missing)), nil, "not-found"},
		{t.sender, address("/amq/queue/" + missing), nil, "not-found"},
		{t.sender, address("/exchanges/" + missing), nil, "not-found"},
		{t.sender, address("/exchanges/amq.default/q"), nil, "invalid-field"},
		{t.sender, address("/unknown/q"), nil, "invalid-field"},
		{t.sender, fields{terminusAddress: 7}, nil, "invalid-field"},
		{t.sender, address(queue), second, "not-implemented"},
		{t.sender, address(queue), fields{attachTarget: composite(wire.Coordinator)}, "not-implemented"},
		{t.receiver, address(queueAddress(missing)), nil, "not-found"},
		{t.receiver, address("/exchanges/amq.topic/key"), nil, "invalid-field"},
		{t.receiver, address("/queues/"), nil, "invalid-field"},
		{t.receiver, address(queue), second, "not-implemented"},
		{t.receiver, fields{terminusAddress: queue, sourceDistributionMode: symbol("copy")}, nil, "not-implemented"},
	} {
		t.refuses(wire.Detach, c.condition, func() {
			t.expect("the presence of a refused link's terminus", c.attach(c.terminus, c.unusual).accepted, false)
		})
	}
}

// transferInVain sends transfers that end their links, and must reach no queue.
func (t *tour) transferInVain() {
	queue := t.declareQueue("q", nil)
	id, tag, format := uint32(0), []byte{1}, uint32(0)
	for _, c := range []struct {
		mode      uint8
		rest      list // the fields after the handle
		condition string
	}{
		{modeUnsettled, nil, "invalid-field"},
		{modeUnsettled, list{id, tag, uint32(1)}, "not-implemented"},
		{modeUnsettled, list{id, tag, format, false, false, nil, composite(transactionalState, tag)}, "not-implemented"},
		{modeUnsettled, list{id, tag, format, false, false, nil, nil, true}, "not-implemented"}, // resume
		{modeSettled, list{id, tag, format, false}, "not-allowed"},
	} {
		l := t.sender(address(queueAddress(queue)), fields{attachSndSettleMode: c.mode})
		t.refuses(wire.Detach, c.condition, func() {
			t.write(wire.FrameAMQP, t.channel, section(wire.Transfer, append(list{l.handle}, c.rest...)), encode(nil, data("refused")))
			t.nextOutgoing++
		})
	}
	t.drains(t.receiverFrom(queue))
}

// breakSessions shows that an error ends only its own session.
func (t *tour) breakSessions() {
	source := address(queueAddress(t.declareQueue("q", nil)))
	const used, unused = uint32(0), uint32(9)
	for _, c := range []struct {
		performative uint64
		values       list
		condition    string
	}{
		{wire.Detach, list{unused}, "session:unattached-handle"},
		{wire.Attach, list{"twin", used, true}, "session:handle-in-use"},
		{wire.Transfer, list{used}, "illegal-state"},
		{wire.Disposition, list{true, uint32(5), uint32(4), true, accepted}, "invalid-field"},
		{wire.Disposition, list{true, uint32(0), nil, true, composite(transactionalState, []byte{1}, accepted)}, "not-implemented"},
	} {
		s := t.begin(wideWindow)
		s.receiver(source, nil)
		t.refuses(wire.End, c.condition, func() { s.perform(c.performative, c.values...) })
	}
}

func (t *tour) breakConnection() {
	type mistake struct {
		kind         byte
		channel      uint16
		performative described
		condition    string
	}
	m := stage.Pick(t.Actor, []mistake{
		{wire.FrameSASL, 0, composite(wire.SASLInit), "connection:framing-error"},
		{wire.FrameAMQP, 64, composite(wire.Begin), "connection:framing-error"},
		{wire.FrameAMQP, 0, composite(wire.Attach, "link", uint32(256)), "connection:framing-error"},
		{wire.FrameAMQP, 0, section(wire.Flow, "no list"), "connection:framing-error"},
		{wire.FrameAMQP, 0, composite(wire.Begin), "illegal-state"},
		{wire.FrameAMQP, 0, composite(wire.Open), "not-implemented"},
	})
	t.refuses(wire.Close, m.condition, func() { t.write(m.kind, m.channel, m.performative, nil) })
}

// breakHandshake tries no wrong password, because that would slow down the logins of all actors.
func (t *tour) breakHandshake() {
	open := func(unusual fields, condition string) {
		t.login()
		t.refuses(wire.Close, condition, func() { t.open(unusual) })
	}
	stage.Pick(t.Actor, []func(){
		func() { t.exchangeHeaders(wire.ProtocolHeader, wire.SASLHeader) },
		func() { t.expect("the outcome of an unknown mechanism", t.authenticate("UNKNOWN", ""), saslRefused) },
		func() { open(fields{openFrameSize: uint32(511)}, "frame-size-too-small") },
		func() { open(fields{openIdleTimeout: uint32(10)}, "not-allowed") },
		func() { open(fields{openHostname: "vhost:missing"}, "not-allowed") },
	})()
}
