package messaging

import (
	"cmp"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Client describes a client that has logged in.
type Client struct {
	Name        string       // see ConnectionName
	Log         *slog.Logger // names the connection in each line
	User, Vhost string
	Identity    *login.Identity // the login of User; nil for one of the topology's users
	// Properties are shown in the HTTP API. The keys connection_name and product name the client, and keys such as
	// entry.LinkProperty mark a link.
	Properties   amqp.Table
	Heartbeat    time.Duration // the client expects output this often; 0 for never
	HearsCancels bool          // Sink.AppendCancelled may be called; otherwise a consumer timeout closes the channel
	// SharesChannels says that a channel may serve several consumers, and publishes too. A consumer that loses its
	// right is then cancelled. Otherwise its channel is closed.
	SharesChannels bool
	// ClientID is the id of an MQTT client, and "" for other protocols. Topic permissions may name it. It also changes
	// how an idempotent publish is handled, because the MQTT server, not the client, has added the headers with the
	// producer's name and sequence number. Those headers are removed before the message is stored. Also, an MQTT client
	// may retry a publish hours later, when its queue may be in a new group that doesn't know the sequence number. So
	// each queue, not only its group, records that number: see queue.AppendTracked.
	ClientID string
	// WholeBodies says that the protocol allows no heartbeat within a message's body. The writer then sends none while
	// it waits for memory in the middle of a large body.
	WholeBodies bool
	// PromisesAll says that some answers of the protocol promise all earlier publishes, as a receipt of STOMP does.
	// A publish can miss a queue if this broker's topology is out of date. With PromisesAll, the broker checks for
	// that even if the publish gets no confirm: see Connection.TakeUnrefreshed.
	PromisesAll bool
	// HasTLS makes the connection count at the size of one with TLS.
	HasTLS bool
	// HidesClosing leaves the connection out of ListConnections once it is closing.
	HidesClosing bool
	// CountsAs is the protocol's label in the metrics. Default: figures.LabelAMQP091.
	CountsAs string
	// InProcess marks the HTTP API and the links. They are exempt from the limits of users and vhosts, so
	// that limits can't lock out the operator.
	InProcess bool
	// Essential exempts a connection of the broker itself from the broker's limit on connections too. The broker
	// must publish an MQTT client's will even at that limit.
	Essential bool
}

// ConnectionName returns a connection's name in RabbitMQ's format.
func ConnectionName(local, remote net.Addr) string { return fmt.Sprintf("%s -> %s", remote, local) }

// clientInfo holds the facts about a connection's client. It never changes, so any goroutine may read it.
// Most fields are copies from Client.
type clientInfo struct {
	log            *slog.Logger
	name           string // "127.0.0.1:54084 -> 127.0.0.1:5672"
	id             string // unique in the cluster; identifies the owner of exclusive queues
	user, vhost    string
	clientID       string
	countsAs       string
	properties     amqp.Table
	started        time.Time
	heartbeat      time.Duration
	hearsCancels   bool
	sharesChannels bool
	wholeBodies    bool
	hidesClosing   bool
	hasTLS         bool
	inProcess      bool
	essential      bool
	isLink         bool // the client says that it is a link, of this cluster or another
	isLocalLink    bool // the client is a link that runs on this broker
	isVisitor      bool // the end of its channels counts against no delivery limit: see entry.VisitorKey
	bridge         bool // the client is a migration of this broker: see bridged.go
}

func newClientInfo(client *Client, peer Peer) clientInfo {
	info := clientInfo{
		log: client.Log, name: client.Name, id: declare.GeneratedName(""), user: client.User, vhost: client.Vhost, clientID: client.ClientID,
		properties: client.Properties, started: time.Now(), heartbeat: client.Heartbeat, hearsCancels: client.HearsCancels,
		sharesChannels: client.SharesChannels, wholeBodies: client.WholeBodies, inProcess: client.InProcess, essential: client.Essential,
		hidesClosing: client.HidesClosing, hasTLS: client.HasTLS, countsAs: cmp.Or(client.CountsAs, figures.LabelAMQP091),
	}
	if info.inProcess { // The prefix marks this connection's exclusive queues as the broker's own, not a user's.
		info.id = topology.BrokerOwnerPrefix + info.id
	}
	_, remote := peer.Addresses()
	info.isLink = info.properties[entry.LinkProperty] == true
	info.isVisitor = info.properties[entry.VisitorKey] == true
	info.isLocalLink = info.inProcess && remote.Network() == entry.LinkNetwork
	info.bridge = info.isLocalLink && info.properties[entry.BridgeProperty] == true
	return info
}
