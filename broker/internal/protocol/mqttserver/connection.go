package mqttserver

import (
	"context"
	"errors"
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
	member        *hubMember               // nil before a clean session subscribes, and then constant
	owed          owedRetained
	sendsOrigin   bool   // the client has a subscription with No Local, or had one
	key           []byte // the buffer of keyOf
	aliases       topicAliases
	spelling      spelling
	inbound       inbound
	batch         batch
	tickets       openTickets
	packetSize    int // of the packet that the reader handles now, or waits to handle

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
	c.sender.close(figures.MQTTEnded)
	c.Leave() // This ends the use of the socket.
	c.leaveSession(ctx)
}

// read is the reader's loop. A change of the session or of a retained message costs a commit in the topology. So the
// packets only collect such changes in c.batch, and all packets that have arrived together share one commit.
//
// Before it returns, read waits until the batches with retained messages have finished their tickets. Their answers
// may still wait for the queues' confirms, and the client would miss them.
//
// read returns an error only if the wait for more input fails. It reports the error of a packet or a commit itself.
func (c *connection) read(ctx context.Context) error {
	for {
		err := c.handleInput(ctx)
		if failed := c.commit(ctx); failed != nil { // It also runs after an error: the earlier packets are valid.
			err = failed
		}
		if err != nil {
			c.tickets.awaitAll(c.Connection)
			if err != errDisconnect {
				c.report(err)
			}
			return nil
		}
		if err := c.AwaitFrame(mqtt.AnnouncedSize); err != nil {
			c.tickets.awaitAll(c.Connection)
			return err
		}
	}
}

// handleInput handles packets until the input has no whole one left, or there is an error.
func (c *connection) handleInput(ctx context.Context) error {
	for {
		p, size, err := mqtt.Cut(c.Unread(), c.server.maxPacket())
		c.Take(size)
		c.packetSize = size
		isWhole := size > 0
		if !isWhole && beginsPublish(c.Unread()) {
			c.ExpectPublish() // An alarm must stop the packet before it takes memory.
		}
		if err != nil {
			return err
		}
		// Admit waits while the client must not be served, for example with a PUBLISH during an alarm.
		if !c.Admit(nextOf(p.Kind), size) { // The connection is closing, and must handle no further packet.
			c.countUnread(p)
			return errDisconnect
		}
		if !isWhole {
			return nil
		}
		if err := c.handle(ctx, p); err != nil {
			return err
		}
	}
}

func beginsPublish(input []byte) bool {
	return len(input) > 0 && mqtt.AnnouncedKind(input) == mqtt.KindPublish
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
	switch p.Kind { // Even a closing connection handles these two kinds.
	case mqtt.KindPublish:
		if err := c.checkAfterPause(ctx); err != nil {
			return err
		}
		return c.publish(p)
	case mqtt.KindDisconnect:
		return c.disconnect(p)
	}
	if c.State() != messaging.Running {
		return nil
	}
	switch p.Kind {
	case mqtt.KindPingReq:
		c.pinged.Store(time.Now().Unix())
		c.send(mqtt.AppendPingResp)
		return nil
	case mqtt.KindSubscribe, mqtt.KindUnsubscribe:
		if err := c.checkAfterPause(ctx); err != nil {
			return err
		}
		return c.changeSubscriptions(ctx, p)
	case mqtt.KindPubAck, mqtt.KindPubRec, mqtt.KindPubRel, mqtt.KindPubComp:
		return c.handleAck(p)
	}
	return mqtt.Errorf(mqtt.ProtocolError, "a client may not send a packet of type %d now", p.Kind)
}

// handleAck handles PUBREL, which concerns a message from the client, and the answers to messages for the client.
func (c *connection) handleAck(p mqtt.Packet) error {
	id, reason, err := p.Ack(c.version)
	if err != nil {
		return err
	}
	if p.Kind == mqtt.KindPubRel {
		c.release(id)
	} else {
		c.sender.acknowledge(p.Kind, id, reason)
	}
	return nil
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

// report ends the connection because of a request's error.
func (c *connection) report(err error) {
	c.Flush()
	if e, isOurs := errors.AsType[*mqtt.Error](err); isOurs {
		c.fail(e)
	} else if e := c.Explain("MQTT", err); e != nil {
		c.Fail(e)
	}
}
