package oldbroker

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

const connectionColumns = "name,vhost,user,protocol,type,peer_host,auth_mechanism,user_provided_name,client_properties"

// Connection is a client's connection to the old broker.
type Connection struct {
	Name        string // the old broker's name for the connection
	ClientName  string // the name that the client gave itself, or ""
	Vhost, User string
	Host        string // the client's address; "" for a connection inside the old broker
	Protocol    string // such as "AMQP 0-9-1" or "MQTT 3.1.1"
	Mechanism   string // such as "PLAIN" or "EXTERNAL"
	// Internal is set for the old broker's own shovels and federation links.
	Internal bool
	// Bare is set if the old broker's statistics are off. ClientName is then unknown, so the connection may
	// be one of the migration's. Address is the client's address with its port, as far as Name tells it.
	Bare    bool
	Address netip.AddrPort
}

// These lists hold parts of the names of the protocols that MirrorMQ serves.
var (
	alwaysServed   = []string{"0-9", "0-8", "AMQP 1"}
	servedOnDemand = []string{"STOMP", "MQTT", "stream", "Web AMQP"} // Their listeners are off by default.
)

func (c Connection) speaks(protocols []string) bool {
	return slices.ContainsFunc(protocols, func(name string) bool { return strings.Contains(c.Protocol, name) })
}

// String describes the client like this: "billing (10.0.0.7)".
func (c Connection) String() string {
	if c.Host == "" {
		return cmp.Or(c.ClientName, c.Name)
	}
	return cmp.Or(c.ClientName, c.User) + " (" + c.Host + ")"
}

// Connections returns the clients of the selected vhosts, without those that have a migration's name.
// It returns ErrUnavailable if the user can't see the connections of other users.
func (c *Client) Connections(ctx context.Context) ([]Connection, error) {
	if err := c.checkSeesAllClients(ctx); err != nil {
		return nil, err
	}
	// The list is read in one piece. With pages, a client could slip through while others leave.
	objects, err := c.list(ctx, "connections", connectionColumns)
	var clients []Connection
	for _, object := range objects {
		one := Connection{
			Name: object.Get("name").Str, Vhost: object.Get("vhost").Str, User: object.Get("user").Str,
			ClientName: cmp.Or(object.Get("client_properties.connection_name").Str, object.Get("user_provided_name").Str),
			Host:       object.Get("peer_host").Str, Protocol: object.Get("protocol").Str, Mechanism: object.Get("auth_mechanism").Str,
		}
		isDirect := object.Get("type").Str == "direct" || strings.Contains(one.Host, " ") // MirrorMQ shows a link's name as its host.
		if one.Internal = isDirect && !one.speaks(servedOnDemand); one.Internal {
			one.Host = ""
		}
		if one.Bare = !object.Get("type").Exists() && one.Host == "" && one.ClientName == ""; one.Bare {
			from, _, _ := strings.Cut(one.Name, " -> ")
			if one.Address, _ = netip.ParseAddrPort(from); one.Address.IsValid() {
				one.Host = one.Address.Addr().String()
			}
			one.Internal = strings.HasPrefix(one.Name, "<") // The name of an Erlang process.
		}
		if c.selects(one.Vhost) && !strings.HasPrefix(one.ClientName, link.MigrationConnection) {
			clients = append(clients, one)
		}
	}
	return clients, err
}

// checkSeesAllClients returns ErrUnavailable if the old broker would silently list only the user's own
// connections and consumers.
func (c *Client) checkSeesAllClients(ctx context.Context) error {
	me, err := c.whoami(ctx)
	if err == nil && !me.seesAllClients() {
		return fmt.Errorf("the clients of other users are %w to %q, because that user lacks the tag monitoring", ErrUnavailable, me.name)
	}
	return err
}

// exclusivelyConsumed returns the queues of the selected vhosts that have an exclusive consumer.
func (c *Client) exclusivelyConsumed(ctx context.Context) (map[apitypes.QueueName]bool, error) {
	if err := c.checkSeesAllClients(ctx); err != nil {
		return nil, err
	}
	consumers, err := c.inVhosts(ctx, c.list, "consumers", "")
	queues := make(map[apitypes.QueueName]bool)
	for _, consumer := range consumers {
		if consumer.Get("exclusive").Bool() {
			queues[nameOf(consumer.Get("queue"))] = true
		}
	}
	return queues, err
}
