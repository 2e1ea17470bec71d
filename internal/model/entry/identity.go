package entry

import "encoding/binary"

// These names extend AMQP 0-9-1, so that a link between two brokers passes each message exactly
// once. The source tells the link each message's Identity. The link derives a producer name and a
// sequence number from the Identity, and the destination drops the duplicates.
const (
	// IdentityCapability is the capability of a server that sends identities.
	IdentityCapability = "mirrormq_message_identity"
	// IdentityKey names a boolean argument of basic.consume, and the header that the server then adds
	// to the deliveries. The server removes any header of that name that the publisher set.
	IdentityKey = "x-mirrormq-identity"
	// LinkProducerCapability is the capability of a server that recognizes the links' producers. If a
	// producer's name starts with LinkProducerPrefix, such a server stores the producer's messages
	// without the two producer headers.
	LinkProducerCapability = "mirrormq_link_producers"
	// LinkChecksumCapability is the capability of a server that takes ChecksumHeader from the links' producers.
	LinkChecksumCapability = "mirrormq_link_checksums"
	// ChecksumHeader holds a checksum of a link's message, from 1 to 2^32-1. The server removes the header. It
	// stores a publish with a known sequence number if the earlier one had another checksum.
	ChecksumHeader = "x-mirrormq-checksum"
	// LinkReturnsCapability is the capability of a server that does not count the messages that return
	// from a link against a delivery limit.
	LinkReturnsCapability = "mirrormq_link_returns"
	// LinkProperty is a boolean client property of links. A link gets only durable messages and exact
	// counts, because another broker acts on them.
	LinkProperty = "mirrormq_link"
	// StrictDeclareProperty is the client property with which the command line asks the broker to refuse
	// a redeclaration whose arguments the broker would ignore.
	StrictDeclareProperty = "mirrormq_strict_declare"
	// ClusterIDProperty is the server property that holds the cluster's id as 16 hexadecimal digits. Two
	// clusters may have the same name, and federation tells them apart by their ids. A new cluster
	// lacks the property until its brokers have agreed on an id.
	ClusterIDProperty = "mirrormq_cluster_id"
	// LinkNetwork marks a link's in-process connections: it is the network name in their client address.
	LinkNetwork = "link"
	// LinkProducerPrefix starts the names of the links' producers.
	LinkProducerPrefix = "mirrormq-link/"
	// MovedProducerSuffix ends the name of a link's producer whose messages no queue may drop because of
	// their deduplication keys. The server honours it only on a link's in-process connection.
	MovedProducerSuffix = "/moved"
)

// These names let a migration pass a message into a queue unchanged. The server honours them only on
// a link's in-process connection.
const (
	// BridgeProperty is a boolean client property of a migration's connections.
	BridgeProperty = "mirrormq_bridge"
	// BridgeHeader is a table in a publish to the default exchange. The server removes the header, and
	// stores the message with the table's "exchange", "key" and "deliveries". The number "limit-rule" is a
	// queue.LimitRule.
	BridgeHeader = "x-mirrormq-bridge"
)

// Identity tells a message apart from all other messages of all clusters. From format level 5 on, a
// delivered message keeps its Identity when its queue is relocated: see Origin.
//
// The queue's id and the message's id are not enough. If a log loses its end, or if a copy of a data
// directory is started, the queue gives the same ids to other messages.
type Identity struct {
	Queue QueueID
	// Group is needed because two groups may use the same id while a queue is relocated.
	Group GroupID
	// Session is a gateway that submitted ops to the message's log entry. It is 0 for an in-memory
	// queue. A broker that starts on old data has a new session, so its messages get new identities.
	Session SessionID
	// LostBrokers counts the brokers that a recovery from a survivor has excluded. The recovery commits
	// the survivor's last entries, but the lost majority may have used the same ids and sessions for
	// other messages.
	LostBrokers uint32
	Message     MessageID
}

// IdentitySize is the size of an encoded Identity in bytes.
const IdentitySize = 32

// Append appends the value of the header IdentityKey.
func (id Identity) Append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uint64(id.Queue))
	dst = binary.BigEndian.AppendUint32(dst, uint32(id.Group))
	dst = binary.BigEndian.AppendUint64(dst, uint64(id.Session))
	dst = binary.BigEndian.AppendUint32(dst, id.LostBrokers)
	return binary.BigEndian.AppendUint64(dst, uint64(id.Message))
}

// CutIdentity splits an encoded Identity into the message's id and the bytes before that id. Links
// don't interpret those bytes, so a later release may add fields. ok is false if b is too short.
func CutIdentity(b []byte) (origin []byte, message MessageID, ok bool) {
	if len(b) < IdentitySize {
		return nil, 0, false
	}
	at := len(b) - 8
	return b[:at], MessageID(binary.BigEndian.Uint64(b[at:])), true
}
