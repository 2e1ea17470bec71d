package apitypes

// Restored counts the objects that a restore created.
type Restored struct {
	Vhosts      int    `json:"vhosts"`
	Exchanges   int    `json:"exchanges"`
	Queues      int    `json:"queues"`
	Bindings    int    `json:"bindings"`
	Users       int    `json:"users"`
	Permissions int    `json:"permissions"`
	Messages    uint64 `json:"messages"`
	Bytes       uint64 `json:"bytes"`
	// Sessions and Retained count MQTT's lasting sessions and retained messages.
	Sessions int `json:"mqtt_sessions,omitempty"`
	Retained int `json:"mqtt_retained_messages,omitempty"`
	// Kept counts the objects that already existed unchanged.
	Kept int `json:"kept"`
	// Dropped lists the messages that the restored queues removed on their own during the restore.
	Dropped []Dropped `json:"dropped,omitempty"`
}

// Dropped counts the messages that one queue removed for one reason.
type Dropped struct {
	Vhost    string `json:"vhost"`
	Queue    string `json:"queue"`
	Reason   string `json:"reason"` // as in a queue's messages_removed
	Messages uint64 `json:"messages"`
}
