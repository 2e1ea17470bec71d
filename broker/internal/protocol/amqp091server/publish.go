package amqp091server

import (
	"strconv"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// duplicatesProperty is a client property. With it, a basic.return without content precedes the confirm of a publish that
// its queues have dropped because of its deduplication key. The return has the reply code 200, and the confirm's tag as
// its routing key.
const duplicatesProperty = "mirrormq_hears_duplicates"

func (ch *channel) confirmSelect() error {
	if !ch.confirms && ch.conn.session.hearsDuplicates {
		ch.Publisher.ReportDuplicates(ch.appendDuplicate)
	}
	ch.confirms = true
	return ch.EnableConfirms()
}

func (ch *channel) appendDuplicate(dst []byte, tag uint64) []byte {
	if !ch.IsOpen() {
		return dst
	}
	const noProperties = "\x00\x00"
	dst = amqp.AppendReturn(dst, ch.number, amqp.CodeReplySuccess, "DUPLICATE", nil, strconv.AppendUint(nil, tag, 10))
	return amqp.AppendHeader(dst, ch.number, 0, []byte(noProperties))
}

// basicPublish begins a publish. The content follows in contentHeader and contentBody.
func (ch *channel) basicPublish(arguments []byte) error {
	var m amqp.PublishView
	if err := m.Parse(arguments); err != nil {
		return err
	}
	if m.Immediate {
		return amqp.NotImplemented("immediate=true")
	}
	return ch.Publisher.BeginPublish(m.Exchange, m.RoutingKey, m.Mandatory)
}

// contentHeader handles a content header frame.
func (ch *channel) contentHeader(payload []byte) error {
	if next, _, _ := ch.Publisher.Expects(); next != messaging.PropertiesPart {
		return unexpectedFrame(next)
	}
	_, size, properties, err := amqp.ParseHeader(payload)
	if err != nil {
		return err
	}
	return ch.Publisher.SetProperties(properties, size)
}

// contentBody handles a content body frame.
func (ch *channel) contentBody(payload []byte) error {
	next, got, size := ch.Publisher.Expects()
	if next != messaging.BodyPart {
		return unexpectedFrame(next)
	}
	if got += uint64(len(payload)); got > size {
		return amqp.UnexpectedFrame("content body of %d bytes is longer than the announced %d", got, size)
	}
	return ch.Publisher.AddBody(payload)
}

// unexpectedFrame returns the error for a frame that arrives instead of the expected one.
func unexpectedFrame(expected messaging.Part) error {
	switch expected {
	case messaging.BodyPart:
		return amqp.UnexpectedFrame("expected content body, got non content body frame instead").At(amqp.IDBasicPublish)
	case messaging.PropertiesPart:
		return amqp.UnexpectedFrame("expected content header for class 60, got non content header frame instead").At(amqp.IDBasicPublish)
	}
	return amqp.UnexpectedFrame("expected method frame, got non method frame instead")
}
