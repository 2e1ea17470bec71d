package entry

// These names extend AMQP 0-9-1, so that a client can put back messages that it has taken from a queue.
const (
	// ReloadCapability is the capability of a cluster in which every broker takes ReloadHeader.
	ReloadCapability = "mirrormq_reloads"
	// ReloadHeader is a table in the publish of an idempotent producer. The server removes the header. As in a move,
	// no queue drops the message because of its deduplication key.
	//
	// In a publish to the default exchange, the message reaches only the queue that the routing key names, whatever its
	// CC header says. If the table has a "key", the message is stored with that routing key and with the table's
	// "exchange". The user needs the permissions to publish with both. The table's "hidden" is like HiddenHeader.
	ReloadHeader = "x-mirrormq-reload"
	// HiddenHeader is a byte array in a delivery to a visitor (see VisitorKey). It encodes the message's properties that
	// are present but empty or 0, and its cluster_id, because some libraries can't see them.
	HiddenHeader = "x-mirrormq-hidden"
)
