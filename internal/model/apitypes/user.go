package apitypes

import "encoding/json"

// User is someone who can log in.
type User struct {
	Name      string   `json:"name"`
	Hash      string   `json:"password_hash"` // base64
	Algorithm string   `json:"hashing_algorithm"`
	Tags      []string `json:"tags"`
	Limits    Limits   `json:"limits"`
}

// Limits holds the limits of a user or a vhost, by name.
type Limits map[string]int64

// VhostLimits are the limits of a vhost.
type VhostLimits struct {
	Vhost string `json:"vhost"`
	Value Limits `json:"value"`
}

// UserLimits are the limits of a user.
type UserLimits struct {
	User  string `json:"user"`
	Value Limits `json:"value"`
}

// Parameter is a value that tools and plugins store in the broker.
type Parameter struct {
	Value     json.RawMessage `json:"value"`
	Vhost     string          `json:"vhost,omitempty"`
	Component string          `json:"component"`
	Name      string          `json:"name"`
}

// GlobalParameter is a parameter of the whole cluster.
type GlobalParameter struct {
	Name  string          `json:"name"`
	Value json.RawMessage `json:"value"`
}

// TopicPermission restricts the routing keys that a user may use to publish to a topic exchange and
// to bind from it.
type TopicPermission struct {
	User     string `json:"user"`
	Vhost    string `json:"vhost"`
	Exchange string `json:"exchange"`
	Write    string `json:"write"`
	Read     string `json:"read"`
}

// Permission holds a user's permissions in a vhost, as regular expressions.
type Permission struct {
	User      string `json:"user"`
	Vhost     string `json:"vhost"`
	Configure string `json:"configure"`
	Write     string `json:"write"`
	Read      string `json:"read"`
}

// Vhost is a virtual host, with the counts of the messages in its queues.
type Vhost struct {
	Name            string            `json:"name"`
	Description     string            `json:"description"`
	Tags            []string          `json:"tags"`
	QueueType       string            `json:"default_queue_type"`
	Metadata        VhostMetadata     `json:"metadata"`
	Tracing         bool              `json:"tracing"` // RabbitMQ's firehose is on
	Messages        uint64            `json:"messages"`
	Ready           uint64            `json:"messages_ready"`
	Unacked         uint64            `json:"messages_unacknowledged"`
	Delayed         uint64            `json:"messages_delayed"`
	MessagesDetails Details           `json:"messages_details"`
	ReadyDetails    Details           `json:"messages_ready_details"`
	UnackedDetails  Details           `json:"messages_unacknowledged_details"`
	DelayedDetails  Details           `json:"messages_delayed_details"`
	MessageStats    MessageStats      `json:"message_stats"`
	Protected       bool              `json:"protected_from_deletion"`
	ClusterState    map[string]string `json:"cluster_state"` // "running" for each running broker, by name
}

// VhostMetadata repeats a vhost's description and tags.
type VhostMetadata struct {
	Description string   `json:"description"`
	Tags        []string `json:"tags"`
}
