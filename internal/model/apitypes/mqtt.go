package apitypes

// MQTTSession is the session of an MQTT client.
type MQTTSession struct {
	Vhost    string `json:"vhost"`
	ClientID string `json:"client_id"`
	// Node is the broker of the client's connection. It is null while the client is away.
	Node *string `json:"node"`
	// AwaySeconds is the time since the last connection ended. It is null while the client is connected.
	AwaySeconds *int64 `json:"away_seconds"`
	// LeftBecause says why the last connection ended. It is absent while the client is connected, and after a
	// failure of its broker.
	LeftBecause string `json:"left_because,omitempty"`
	// ExpirySeconds is how long the session outlasts its connection: 0 for a clean session, and null for ever.
	ExpirySeconds *uint32 `json:"expiry_seconds"`
	// User and Address belong to the latest connection. They are empty if they are unknown.
	User          string `json:"user"`
	Address       string `json:"address"`
	Subscriptions int    `json:"subscriptions"`
	HasWill       bool   `json:"has_will"`
	// Messages counts the messages that wait for the client, or for its acknowledgement. The messages of shared
	// subscriptions don't count.
	Messages uint64 `json:"messages"`
	// Incomplete is set if a broker has not answered. Messages and Subscriptions may then be too low.
	Incomplete bool `json:"incomplete,omitempty"`
}

// MQTTSessionDetails is a session with the details that the list of sessions omits.
type MQTTSessionDetails struct {
	MQTTSession
	Connection string `json:"connection,omitempty"` // the name of the client's connection
	// Filters and Will lack the topics that the viewer, the user who makes the request, may not read.
	Filters          []MQTTFilter      `json:"filters"`
	Will             *MQTTMessage      `json:"will,omitempty"`
	WillDelaySeconds uint32            `json:"will_delay_seconds"`
	Queues           map[string]uint64 `json:"queues"` // the messages in each of its queues, also in shared ones
}

// MQTTFilter is a subscription.
type MQTTFilter struct {
	Filter string `json:"filter"`
	QoS    byte   `json:"qos"`
}

// MQTTConnected is the part of a session that only its connection's broker knows.
type MQTTConnected struct {
	Subscriptions int          `json:"subscriptions"`
	Messages      uint64       `json:"messages"` // the waiting messages that the connection holds outside any queue
	Connection    string       `json:"connection,omitempty"`
	Filters       []MQTTFilter `json:"filters,omitempty"`
}

// MQTTOrigins lists the users, the addresses and the stems that have the most sessions. A stem is a client id
// without its generated end, such as a UUID or a number.
type MQTTOrigins struct {
	Users     []MQTTOrigin `json:"user"`
	Addresses []MQTTOrigin `json:"address"`
	Stems     []MQTTOrigin `json:"stem"`
}

// MQTTOrigin counts the sessions of one user, address or stem.
type MQTTOrigin struct {
	Name     string `json:"name"`
	Sessions int    `json:"sessions"`
	Away     int    `json:"away"` // those without a connection
}

// MQTTMessage is a retained message or a will.
type MQTTMessage struct {
	Topic    string `json:"topic"`
	QoS      byte   `json:"qos"`
	Retain   bool   `json:"retain"`
	Payload  string `json:"payload"`
	Encoding string `json:"payload_encoding"` // "string" or "base64"
	Bytes    int    `json:"payload_bytes"`
	// Truncated is set if Payload is only the beginning.
	Truncated bool  `json:"truncated,omitempty"`
	Expires   int64 `json:"expires,omitempty"` // in Unix milliseconds
	// Properties has names and values: the content type, the response topic, and MQTT 5's user properties. Lists of
	// messages omit this field.
	Properties [][2]string `json:"properties,omitempty"`
}

// MQTTBranch is a node in the tree of retained messages.
type MQTTBranch struct {
	Topic   string       `json:"topic"`
	Below   int          `json:"below"` // the number of messages further down
	Message *MQTTMessage `json:"message,omitempty"`
}

// MaxMQTTTargets bounds the targets of one MQTTDeletion.
const MaxMQTTTargets = 256

// MQTTTarget is a session or a retained message to delete. Deleting takes two requests: an MQTTPreview lists the
// targets, and an MQTTDeletion sends them back. A target whose Version has changed in between is not deleted.
type MQTTTarget struct {
	Name    string `json:"name"` // the client id, or the topic
	Version uint64 `json:"version,string"`
}

// MQTTPreview says what a deletion would remove.
type MQTTPreview struct {
	Targets []MQTTTarget `json:"targets"`
	More    int          `json:"more"` // the matches for which the preview has no room
	// Spared counts the matches that can't be deleted: sessions in use, or topics that the viewer may not write.
	Spared int `json:"spared"`
	// Messages counts the messages that would be lost. It may be too low if Incomplete is set.
	Messages   uint64        `json:"messages"`
	Incomplete bool          `json:"incomplete,omitempty"`
	Wills      int           `json:"wills,omitempty"`  // the wills that would be published
	Values     []MQTTMessage `json:"values,omitempty"` // the retained messages of the first targets
}

// MQTTDeletion is a request to delete some of a preview's targets.
type MQTTDeletion struct {
	Targets []MQTTTarget `json:"targets"`
}

// MQTTDeleted is the result of an MQTTDeletion.
type MQTTDeleted struct {
	Deleted  int    `json:"deleted"`
	Changed  int    `json:"changed"`  // the targets that were skipped, because they had changed or were gone
	Messages uint64 `json:"messages"` // the messages that were deleted, as counted just before
}

// MQTTUsage sums up the MQTT state of the cluster.
type MQTTUsage struct {
	Sessions int64       `json:"sessions"`
	Retained int64       `json:"retained_messages"`
	Limits   []MQTTLimit `json:"limits"` // empty while MQTT's state is empty
}

// MQTTLimit is a limit on MQTT's state, with its use.
type MQTTLimit struct {
	Name  string `json:"name"` // "lasting_sessions", "clean_sessions", "session_queues" or "retained_messages"
	Used  int64  `json:"used_bytes"`
	Limit int64  `json:"limit_bytes"`
}

// IsNear reports whether nine tenths of the limit are used.
func (l MQTTLimit) IsNear() bool { return l.Limit > 0 && l.Used >= l.Limit-l.Limit/10 }
