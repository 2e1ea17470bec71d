package apitypes

// MQTTSession is the session of an MQTT client.
type MQTTSession struct {
	Vhost    string `json:"vhost"`
	ClientID string `json:"client_id"`
	// Node is the broker of the client's connection. It is null while the client is away.
	Node *string `json:"node"`
	// AwaySeconds is the time since the last connection ended. It is null while the client is connected.
	AwaySeconds *int64 `json:"away_seconds"`
	// ExpirySeconds is how long the session outlasts its connection: 0 for a clean session, and null for ever.
	ExpirySeconds *uint32 `json:"expiry_seconds"`
	// Subscriptions counts the stored subscriptions. A clean session stores only shared ones.
	Subscriptions int  `json:"subscriptions"`
	HasWill       bool `json:"has_will"`
}

// DeletedMQTTSessions is the result of one request that deletes unused sessions.
type DeletedMQTTSessions struct {
	Deleted int `json:"deleted"`
	// Remaining counts the selected sessions that the request has left to the next one.
	Remaining int `json:"remaining"`
}
