// Package mqttserver serves the clients of MQTT 3.1, 3.1.1 and 5, over TCP and over WebSocket. It owns the meaning
// of their packets (docs/messaging/mqtt.md). Package transport has the sockets, package messaging moves the messages
// and deletes the queues, and package mqttsessions changes the sessions, which all brokers hold. The job mqttsteward
// looks after the sessions that have no connection.
//
// Each connection has a reader, the goroutine that handles the client's packets, and a sender, which holds the
// messages for the client. A flight is a message of QoS 1 or 2 whose acknowledgements are not complete. The window
// is the number of flights that a client accepts at a time. A uid is the random id of a message of QoS 2. The form
// is the cluster's rule for turning a topic into a routing key. A message's envelope is a header with its topic and
// its other fields of MQTT. An alarm blocks publishers while memory or disk space is low.
//
//	CONNECT                                  login.go, session.go, claim.go, takeover.go
//	the reader's loop                        connection.go, batch.go, commit.go
//	PUBLISH from a client, and its answer    publish.go, answers.go, ticket.go, open_tickets.go
//	its packet id at QoS 2, its alias        inbound.go, topic_aliases.go
//	the routing keys of topics with dots     key_form.go, dots.go
//	SUBSCRIBE, UNSUBSCRIBE                   subscribe.go, subscription.go, channel.go, topic.go
//	the retained messages of a subscription  retained.go, retained_owed.go
//	PUBLISH to a client                      sender.go, pump.go, outgoing.go, packet_id.go
//	the client's answer to that              flights.go, chores.go, orphans.go, flights_saved.go
//	a connection that was replaced           fence.go, alarm.go
//	the limits on replicated state           limits.go
//	a message's stored form                  message.go
//	clean sessions' messages                 hub*.go, backlogs.go
//	a will                                   will.go
//	what operators see                       describe.go
//	a lost majority, a memory alarm          watch.go
//
// # Queues
//
// All messages pass a topic exchange. A persistent session has RabbitMQ's durable queues, one for its subscriptions
// of QoS 0 and one for the others. A shared subscription has one queue for all its members. Clean sessions have
// none: each broker has one queue for all of them, the hub, and matches their filters itself. Package mqttstate
// names the queues, and knows which of them a session has. A queue's x-expires applies only while no session has the
// queue.
//
// # The holder of a session
//
// The holder is the one connection, or steward, that may change a session. CONNECT replaces the session's holder, on
// condition that the holder has not changed meanwhile. The former holder's broker sees that change, and closes the
// former connection. All other changes of a session need the holder's id, so a connection on a paused broker can't
// change it any more. The same holds for the retained messages, the retained will and the bindings that a holder
// submits: see topology.AppendIfHolder.
//
// Queues know no holders. So after a pause of its process, a connection commits once before it publishes again,
// and ends if it has lost its session. Only the publishes that it has submitted before can still arrive late.
//
// # QoS 2 in a persistent session
//
// The broker sends a packet only after it has saved the state that the packet depends on. "Saved" means on a majority.
//
//	from the client   PUBLISH: save the packet id with a new sequence number, then publish as an idempotent
//	                  producer under that number, then PUBREC. A repeated PUBLISH has the same number.
//	                  Each queue records the number too, and takes it along to another group.
//	                  The next save notes that the message is stored, and a repeat then gets only PUBREC.
//	                  PUBREL: save that the id is free, then PUBCOMP.
//	to the client     Save a packet id with the message's uid, then PUBLISH. A redelivery has the same id.
//	                  PUBREC: save it, then ack the message in its queue and wait for that, then PUBREL.
//	                  PUBCOMP: forget the id. Keep the uid for a while if the message may come again.
//
// # Formats
//
// Numbers are uvarints, and texts and bytes have their lengths first. The origin is a hash of the publisher's client
// id, and "born" is the time at which the message's lifetime began.
//
//	envelope        0 (1 byte) | QoS | flags (1 byte): retain, expires | uid | origin | lifetime | born | topic | properties
//	message         envelope | payload; a retained message, and the last part of a will
//	will            0 (1 byte) | user | exchange | message; the first two only from format level 5 on, and optional
//	subscriptions   { filter | options | identifier, with owesRetainedBit from format level 8 on }…
//	flights         producer | last sequence | count | { id | sequence }… | { id | uid | step }…
//
// A message in a queue has its envelope in the header x-mqtt, unless its routing key and its AMQP properties
// describe it completely. It then has an empty cluster-id, which says that an MQTT client has published it.
package mqttserver
