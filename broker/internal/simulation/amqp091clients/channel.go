package amqp091clients

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// channel is one channel of a connection.
type channel struct {
	conn   *connection
	number uint16

	expected []amqp.MethodID // the possible answers to the request that waits
	answer   *command

	confirms    bool
	published   uint64
	unconfirmed []unconfirmed // in the order of their tags
	returned    []*command    // the actor takes them

	subscriptions  map[string]*subscription
	consumers      []*ledger.Consumer // also the cancelled ones, because the channel keeps their messages
	sharedPrefetch int
	delivered      uint64
	unsettled      []*delivery // in the order of their tags
}

// message is a publish.
type message struct {
	exchange, key string
	mandatory     bool
	properties    amqp.Properties
	body          []byte
}

type unconfirmed struct {
	tag      uint64
	answered func(acked bool)
}

func (ch *channel) send(m amqp.Method) { ch.conn.write(amqp.AppendMethod(nil, ch.number, m)) }

// call sends a request, and returns its answer, or nil if the connection is over.
func (ch *channel) call(m amqp.Method) *command {
	if ch.conn.err == nil {
		ch.conn.actor.Tell("asks on channel %d: %v %+v", ch.number, m.ID(), m)
	}
	request := ch.conn.record.Asks()
	ch.send(m)
	answer := ch.expect(answersTo(m.ID())...)
	if answer != nil {
		request.Answered()
	}
	return answer
}

func answersTo(id amqp.MethodID) []amqp.MethodID {
	switch id {
	case amqp.IDExchangeUnbind:
		return []amqp.MethodID{amqp.IDExchangeUnbindOk}
	case amqp.IDBasicGet:
		return []amqp.MethodID{amqp.IDBasicGetOk, amqp.IDBasicGetEmpty}
	default:
		return []amqp.MethodID{id + 1} // AMQP numbers every other answer after its request.
	}
}

// expect waits for one of the given methods.
func (ch *channel) expect(ids ...amqp.MethodID) *command {
	ch.expected = ids
	ch.answer = nil
	ch.conn.await(func() bool { return ch.answer != nil })
	return ch.answer
}

func (ch *channel) handle(next *command) {
	switch m := next.method.(type) {
	case *amqp.BasicAck:
		ch.confirm(m.DeliveryTag, m.Multiple, true)
	case *amqp.BasicNack:
		ch.confirm(m.DeliveryTag, m.Multiple, false)
	case *amqp.BasicReturn:
		ch.returned = append(ch.returned, next)
	case *amqp.BasicDeliver:
		ch.deliver(m, next)
	case *amqp.BasicCancel:
		ch.cancelled(m.ConsumerTag)
	case *amqp.ChannelClose:
		ch.conn.record.Dropped() // The client gives the whole connection up.
		ch.send(&amqp.ChannelCloseOk{})
		delete(ch.conn.channels, ch.number)
		ch.conn.fail(&closure{code: m.ReplyCode, text: m.ReplyText, answers: m.ClassID != 0})
	default:
		if !slices.Contains(ch.expected, m.ID()) {
			ch.conn.failf("%v has come on channel %d, which expects %v", m.ID(), ch.number, ch.expected)
			return
		}
		ch.expected = nil
		ch.answer = next
	}
}

// newConsumer begins a consumer in the ledger, which ends with the channel.
func (ch *channel) newConsumer(q *ledger.Queue) *ledger.Consumer {
	c := ch.conn.record.Consumer(q)
	ch.consumers = append(ch.consumers, c)
	return c
}

func (ch *channel) close() {
	defer delete(ch.conn.channels, ch.number)
	if ch.conn.err != nil {
		return
	}
	for _, c := range ch.consumers {
		c.Leaves()
	}
	if ch.call(&amqp.ChannelClose{ReplyCode: amqp.CodeReplySuccess}) == nil {
		return
	}
	for _, c := range ch.consumers {
		c.Closed()
	}
}

func (ch *channel) selectConfirms() {
	ch.call(&amqp.ConfirmSelect{})
	ch.confirms = true
}

// publish sends a message. In confirm mode, the ack or the nack calls answered.
func (ch *channel) publish(m message, answered func(acked bool)) {
	if ch.confirms {
		ch.published++
		ch.unconfirmed = append(ch.unconfirmed, unconfirmed{ch.published, answered})
	}
	b := amqp.AppendPublish(nil, ch.number, []byte(m.exchange), []byte(m.key), m.mandatory)
	ch.conn.write(amqp.AppendContent(b, ch.number, ch.conn.frameMax, m.properties.Append(nil), m.body))
}

func (ch *channel) confirm(tag uint64, multiple, acked bool) {
	last := slices.IndexFunc(ch.unconfirmed, func(u unconfirmed) bool { return u.tag == tag })
	if last < 0 {
		ch.conn.failf("channel %d has an answer for publish %d, which waits for none", ch.number, tag)
		return
	}
	first := last
	if multiple {
		first = 0
	}
	for _, u := range ch.unconfirmed[first : last+1] {
		u.answered(acked)
	}
	ch.unconfirmed = slices.Delete(ch.unconfirmed, first, last+1)
}
