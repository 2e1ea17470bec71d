package mqttserver

import (
	"cmp"
	"context"
	"errors"
	"math"
	"net"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// connection is a client's connection. The goroutine that runs connection.serve is called the reader.
type connection struct {
	transport.Conn

	// These fields are constant from CONNACK on, except hasDisconnected, which the reader sets.
	server          *Server
	vhost, client   string
	queues          [2]string // the names of the session's queues: for QoS 0, and for the others
	holder          uint64    // the connection's id as its session's holder
	origin          uint64    // the hash of the client id, which marks the client's own messages for No Local
	mechanism       string    // of the login: PLAIN or EXTERNAL
	willUser        string    // whose rights are checked when the will is due; "" for another login backend's user
	form            mqttstate.KeyForm
	hasOldKeys      bool // the session's queues may hold routing keys of an earlier form
	hasDisconnected bool // the client has sent DISCONNECT
	isBridge        bool // the client is another broker, which must not get its own messages back
	version         mqtt.Version
	persistent      bool   // the session has queues, and saves its state
	maxSize         uint32 // of a packet that the client takes

	// The reader owns these fields.
	expiry        uint32                   // the seconds for which the session outlasts the connection
	channels      uint16                   // the number of the latest channel
	pauses        uint32                   // how often this process had been frozen, as of the last checkAfterPause
	confirmed     *channel                 // publishes the client's messages of QoS 1 and 2
	consumers     map[string]*channel      // by the names of their queues
	subscriptions map[string]*subscription // by their filters; changed under the sender's mutex, for describe
	hub           *hub
	sendsOrigin   bool   // the client has a subscription with No Local, or had one
	key           []byte // the buffer of keyOf
	aliases       topicAliases
	inbound       inbound
	batch         batch
	tickets       openTickets
	packetSize    int // of the packet that the reader handles now, or waits to handle

	// The hub owns these two fields, as scratch space of hub.Take.
	matched   []*subscription // the subscriptions that match the hub's current message
	isOffered bool            // the hub has given the sender messages, and its next Flush makes the sender send them

	// These fields are safe for concurrent use.
	answers  answers
	sender   sender
	pinged   atomic.Int64               // when the client last got CONNACK or PINGRESP, in Unix seconds
	accepted atomic.Bool                // CONNACK is queued
	fatal    atomic.Pointer[mqtt.Error] // why this package has ended the connection
}

// errDisconnect ends the reader's loop without a report: after DISCONNECT, or when Admit says to stop.
var errDisconnect = errors.New("disconnect")

// serve runs a connection until its socket closes.
func (c *connection) serve(ctx context.Context, socket net.Conn, web *protocolconf.Web) {
	connect, err := c.handshake(ctx, socket, web)
	if err != nil {
		if c.version != 0 { // The client speaks MQTT, so it can read a refusal. Refuse sends the Farewell.
			c.Farewell = c.appendClose(nil, reasonOf(err))
		}
		c.Refuse(err)
		return
	}
	requests := c.Begin(ctx)
	if err = c.accept(requests, connect); err != nil {
		c.report(err)
	} else {
		// The reader calls this function if the client hangs up while its input still waits.
		c.OnAbandon(func() { c.afterLeaving(ctx) })
		err = c.read(requests)
	}
	c.leaveHub(ctx)
	c.Finish(err)
	c.sender.close()
	c.Leave() // This ends the use of the socket.
	c.leaveSession(ctx)
}

// read is the reader's loop. A change of the session or of a retained message costs a commit in the topology. So
// handle only collects such changes in c.batch, and all packets that have arrived together share one commit:
//
//  1. Cut the next packet from the input. Its size is 0 if the input has no whole packet.
//  2. Call Admit, which waits while the client must not be served, for example with a PUBLISH during an alarm.
//  3. Handle the packet, and go back to step 1.
//  4. When the input has run out or there is an error, commit the batch. The packets before an error are valid.
//  5. Return after an error. Otherwise wait for more input, and go back to step 1.
//
// Before it returns, read waits until 0 tickets are unfinished. Each batch with retained messages has a ticket, which
// stays unfinished until those messages are answered. Their answers may still wait for the queues' confirms, and the
// client would miss them.
//
// read returns an error only if the wait for more input fails. It reports the error of a packet or a commit itself.
func (c *connection) read(ctx context.Context) error {
	for {
		p, size, err := mqtt.Cut(c.Unread(), c.server.maxPacket())
		c.Take(size)
		c.packetSize = size
		if size == 0 && c.isWithinPublish() {
			c.ExpectPublish() // This makes Admit block during an alarm.
		}
		if err == nil {
			if !c.Admit(nextOf(p.Kind), size) { // The connection is closing, and must handle no further packet.
				c.countUnread(p)
				err = errDisconnect
			} else if size > 0 {
				err = c.handle(ctx, p)
			}
		}
		if err == nil && size > 0 {
			continue
		}
		if failed := c.commit(ctx); failed != nil {
			err = failed
		}
		if err != nil {
			c.tickets.await(c.Connection, 0)
		}
		if err == errDisconnect {
			return nil
		} else if err != nil {
			c.report(err)
			return nil
		}
		if err := c.AwaitFrame(mqtt.AnnouncedSize); err != nil {
			c.tickets.await(c.Connection, 0)
			return err
		}
	}
}

// isWithinPublish reports whether an incomplete packet is a PUBLISH. An alarm must stop it before it takes memory.
func (c *connection) isWithinPublish() bool {
	begun := c.Unread()
	return len(begun) > 0 && mqtt.AnnouncedKind(begun) == mqtt.KindPublish
}

// nextOf classifies a packet for Admit, which treats the classes differently:
//
//	Message      PUBLISH                          an alarm blocks it
//	Request      SUBSCRIBE, UNSUBSCRIBE           it is useless once the client has left
//	Settlement   any other, or no whole packet    it counts even after the client has left, as an ack must
func nextOf(k mqtt.Kind) transport.Next {
	switch k {
	case mqtt.KindPublish:
		return transport.Message
	case mqtt.KindSubscribe, mqtt.KindUnsubscribe:
		return transport.Request
	}
	return transport.Settlement
}

func (c *connection) handle(ctx context.Context, p mqtt.Packet) error {
	switch {
	case p.Kind == mqtt.KindPublish:
		if err := c.checkAfterPause(ctx); err != nil {
			return err
		}
		return c.publish(p)
	case p.Kind == mqtt.KindDisconnect:
		return c.disconnect(p)
	case c.State() != messaging.Running: // A closing connection handles only the two kinds above.
		return nil
	case p.Kind == mqtt.KindPingReq:
		c.pinged.Store(time.Now().Unix())
		c.send(mqtt.AppendPingResp)
		return nil
	case p.Kind == mqtt.KindSubscribe || p.Kind == mqtt.KindUnsubscribe:
		if err := c.checkAfterPause(ctx); err != nil {
			return err
		}
		return c.changeSubscriptions(ctx, p)
	case p.Kind < mqtt.KindPubAck || p.Kind > mqtt.KindPubComp: // not PUBACK, PUBREC, PUBREL or PUBCOMP
		return mqtt.Errorf(mqtt.ProtocolError, "a client may not send a packet of type %d now", p.Kind)
	}
	id, reason, err := p.Ack(c.version)
	switch {
	case err != nil:
	case p.Kind == mqtt.KindPubRel:
		c.release(id)
	default:
		c.sender.acknowledge(p.Kind, id, reason)
	}
	return err
}

func (c *connection) disconnect(p mqtt.Packet) error {
	reason, properties, err := p.Disconnect(c.version)
	if err != nil {
		return err
	}
	expiry := properties.Number(mqtt.SessionExpiry, c.expiry)
	// MQTT forbids raising the expiry from 0. But if the broker's MaxExpiry is 0, the broker itself may have lowered
	// CONNECT's expiry to 0, so the client is not at fault.
	if c.expiry == 0 && expiry > 0 && c.server.MaxExpiry > 0 {
		return mqtt.Errorf(mqtt.ProtocolError, "DISCONNECT can't set a session expiry after a CONNECT without one")
	}
	c.expiry = min(expiry, c.server.MaxExpiry)
	c.hasDisconnected = true
	s := c.server.Sessions.Session(c.vhost, c.client)
	if reason == mqtt.Success && s != nil && len(s.Will) > 0 {
		c.batch.parts |= mqttstate.WillPart // Saving this part deletes the will.
	}
	return errDisconnect
}

// commit saves the batch's changes of the session and its retained messages, and then does the work that had to wait
// for that. It serves both directions, because the sender leaves its acks and saves ("chores") to the reader:
//
//  1. It settles the messages that the sender is done with. If the sender's flights must be saved, they join the batch.
//  2. record commits the batch in the topology. An empty batch is committed only if it has catchesUp, which brings
//     this broker's topology up to date.
//  3. runWaiting does the work in batch.then, such as publishes and answers. A batch with retained messages has a
//     ticket, and first waits until the earlier writers of its topics have routed theirs (routeInOrder).
//  4. sender.finish sends the packets of QoS 2 that have waited for the save: PUBLISH and PUBREL.
//
// A limit may refuse a packet's change in step 2. That packet and the later ones then leave the batch. The steps go on
// for the earlier packets, and commit returns the refusal at the end.
func (c *connection) commit(ctx context.Context) error {
	b := c.batch
	c.batch = batch{}
	chores := c.sender.takeChores()
	chores.settle()
	if chores.mustSave {
		b.parts |= mqttstate.FlightsPart
	}
	var refusal error
	if !b.isEmpty() || b.catchesUp {
		var err error
		refusal, err = c.record(ctx, &b)
		if err != nil {
			return err
		}
		if b.ticket != nil {
			err = c.routeInOrder(ctx, &b)
		} else {
			err = c.runWaiting(&b)
		}
		if err != nil {
			return err
		}
	}
	// The queues remember the sequence numbers of QoS 2, to drop repeats. Tell them up to which number they may forget.
	// That number can include a message of this batch, if the client has sent its PUBREL without waiting for PUBREC. So
	// this call must follow the publishes above.
	c.SetResolvedUpTo(c.inbound.resolvedUpTo)
	return cmp.Or(c.sender.finish(ctx, chores), refusal)
}

// runWaiting does the work that has waited for a batch's commit, if the connection still holds its session.
func (c *connection) runWaiting(b *batch) error {
	if !c.holdsSession() {
		c.server.dropped[figures.MQTTReplaced].Add(b.messages)
		return errTakenOver
	}
	for _, f := range b.then {
		if err := f(); err != nil {
			return err
		}
	}
	return nil
}

// report ends the connection because of a request's error.
func (c *connection) report(err error) {
	c.Flush()
	if e, isOurs := errors.AsType[*mqtt.Error](err); isOurs {
		c.fail(e)
	} else if e := c.Explain("MQTT", err); e != nil {
		c.Fail(e)
	}
}

// channel either consumes one queue, or publishes the client's messages.
type channel struct {
	*messaging.Channel
	transport.Requests
	conn  *connection
	share atomic.Pointer[subscription] // nil unless the queue is a shared subscription's
	qos   byte                         // the highest QoS of the queue's subscriptions
	ids   idRange                      // the packet ids for the queue's messages; guarded by the sender's mutex
}

// isOwnReliableQueue reports whether the channel consumes the session's own queue for QoS 1 and 2.
func (ch *channel) isOwnReliableQueue() bool { return ch.qos != 0 && ch.share.Load() == nil }

// openChannel opens a channel. Its number only names it in lists, so it need not be unique for ever.
func (c *connection) openChannel() (ch *channel, err error) {
	// The numbers run from 1 to 65535, and then begin again.
	c.channels = c.channels%math.MaxUint16 + 1
	ch = &channel{conn: c, ids: ownIDs}
	if ch.Channel, err = c.OpenChannel(c.channels, sink{ch: ch}); err != nil {
		return nil, err
	}
	return ch, nil
}

// finish waits for a request that may go on in the background, and returns its error. The argument is the result of
// the call that began the request, as in ch.finish(ch.Consume(…)).
func (ch *channel) finish(err error) error { return ch.Requests.Finish(ch.Channel, err) }
