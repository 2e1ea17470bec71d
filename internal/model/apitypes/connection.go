package apitypes

import "github.com/mirrormq/mirrormq/internal/model/figures"

// Connection is a client's connection.
type Connection struct {
	Name             string         `json:"name"`
	UserName         string         `json:"user_provided_name,omitempty"` // the client's name for the connection; not a user
	Vhost            string         `json:"vhost"`
	User             string         `json:"user"`
	Node             string         `json:"node"`
	State            string         `json:"state"`
	Type             string         `json:"type"`
	Protocol         string         `json:"protocol"`
	ContainerID      string         `json:"container_id,omitempty"` // only for AMQP 1.0
	AuthMechanism    string         `json:"auth_mechanism"`
	Host             string         `json:"host"`
	Port             int            `json:"port"`
	PeerHost         string         `json:"peer_host"`
	PeerPort         int            `json:"peer_port"`
	TLS              bool           `json:"ssl"`
	TLSVersion       *string        `json:"ssl_protocol"`
	TLSCipher        *string        `json:"ssl_cipher"`
	PeerCertificate  *string        `json:"peer_cert_subject"`
	ConnectedAt      int64          `json:"connected_at"` // ms since 1970
	Timeout          int64          `json:"timeout"`      // heartbeat in seconds
	FrameMax         uint32         `json:"frame_max"`
	ChannelMax       int            `json:"channel_max"`
	Channels         int            `json:"channels"`
	ClientProperties map[string]any `json:"client_properties"`
	BytesIn          uint64         `json:"recv_oct"`
	BytesInDetails   Details        `json:"recv_oct_details"`
	FramesIn         uint64         `json:"recv_cnt"`
	BytesOut         uint64         `json:"send_oct"`
	BytesOutDetails  Details        `json:"send_oct_details"`
	FramesOut        uint64         `json:"send_cnt"`
}

// Channel is a channel of a connection.
type Channel struct {
	Name           string            `json:"name"`
	Number         int               `json:"number"`
	Vhost          string            `json:"vhost"`
	User           string            `json:"user"`
	Node           string            `json:"node"`
	State          string            `json:"state"`
	Confirm        bool              `json:"confirm"`
	Transactional  bool              `json:"transactional"`
	Prefetch       uint32            `json:"prefetch_count"`
	GlobalPrefetch uint32            `json:"global_prefetch_count"`
	Consumers      int               `json:"consumer_count"`
	Unacked        uint64            `json:"messages_unacknowledged"`
	Unconfirmed    uint64            `json:"messages_unconfirmed"`
	Uncommitted    uint64            `json:"messages_uncommitted"`
	AcksPending    uint64            `json:"acks_uncommitted"`
	MessageStats   *MessageStats     `json:"message_stats"`
	Connection     ConnectionDetails `json:"connection_details"`
	Details        *[]Consumer       `json:"consumer_details,omitempty"` // omitted in the general lists of channels

	figures.Counters `json:"-"`
	// Breakdown is set only for Prometheus.
	Breakdown *figures.Breakdown `json:"-"`
}

// ConnectionDetails names a channel's connection.
type ConnectionDetails struct {
	Name     string `json:"name"`
	PeerHost string `json:"peer_host"`
	PeerPort int    `json:"peer_port"`
	UserName string `json:"user_provided_name,omitempty"` // the client's name for the connection; MirrorMQ extension
}
