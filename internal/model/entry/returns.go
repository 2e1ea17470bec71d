package entry

// These names extend AMQP 0-9-1, so that a client can give messages back that nobody has tried to handle. Such a
// message is released: it is ready again at once, and its return counts towards no delivery limit. Other servers
// ignore these names.
const (
	// ReleaseCapability is the capability of a server that honours these names.
	ReleaseCapability = "mirrormq_releases"
	// ReleaseOnCloseProperty is a boolean client property. If the client itself closes a channel or its connection,
	// the unsettled messages are released. So the client must reject or nack each message that has failed. A
	// connection that breaks still counts as a failure, because a message may have crashed the client.
	ReleaseOnCloseProperty = "mirrormq_release_on_close"
	// VisitorKey names a boolean argument of basic.consume. A visitor only copies messages, as the command line
	// does, so no message can crash it. The unsettled messages of its channel are released however that channel ends.
	// Its leaving ends an auto-delete queue only if the queue is empty.
	//
	// As a boolean client property, it releases the messages of all channels, and so also those of basic.get.
	VisitorKey = "x-mirrormq-visitor"
	// OnlookerKey names a boolean argument of basic.consume. An onlooker is a visitor that will ack nothing. Its
	// leaving doesn't even end an empty auto-delete queue.
	OnlookerKey = "x-mirrormq-onlooker"
)
