package entry

// These names extend AMQP 0-9-1, so that a client can give messages back that nobody has tried to handle. Such a
// message is released: it is ready again at once, and its return counts towards no delivery limit. Other servers
// ignore both names.
const (
	// ReleaseOnCloseProperty is a boolean client property. If the client itself closes a channel or its connection,
	// the unsettled messages are released. So the client must reject or nack each message that has failed. A
	// connection that breaks still counts as a failure, because a message may have crashed the client.
	ReleaseOnCloseProperty = "mirrormq_release_on_close"
	// VisitorKey names a boolean argument of basic.consume. A visitor only copies messages, as the command line
	// does, so no message can crash it. Its unsettled messages are released however its channel ends, and it never
	// causes the deletion of an auto-delete queue that holds messages.
	VisitorKey = "x-mirrormq-visitor"
)
