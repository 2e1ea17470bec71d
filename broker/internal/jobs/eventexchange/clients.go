package eventexchange

import (
	"crypto/tls"
	"errors"
	"net"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// OnConnection implements messaging.ClientObserver, as do OnChannel and OnConsumer.
func (x *Exchange) OnConnection(c apitypes.Connection, begins bool) {
	headers := amqp.Table{
		"pid": x.pid(c.Name), "name": c.Name, "node": c.Node, "type": c.Type, "vhost": c.Vhost, "user": c.User, actingUser: c.User,
		"host": hostTerm(c.Host), "port": int64(c.Port), "peer_host": hostTerm(c.PeerHost), "peer_port": int64(c.PeerPort),
		"protocol": protocolTerm(c.Protocol), "auth_mechanism": c.AuthMechanism, "client_properties": typedTable(c.ClientProperties),
		"connected_at": c.ConnectedAt, "timeout": c.Timeout, "frame_max": int64(c.FrameMax), "channel_max": int64(c.ChannelMax),
		"ssl": c.TLS, "ssl_protocol": orEmpty(c.TLSVersion), "ssl_cipher": orEmpty(c.TLSCipher), "peer_cert_subject": orEmpty(c.PeerCertificate),
		"ssl_hash": "", "ssl_key_exchange": "", "peer_cert_issuer": "", "peer_cert_validity": "",
	}
	for header, property := range map[string]string{"user_provided_name": "connection_name", "client_id": "client_id"} {
		if text, given := c.ClientProperties[property].(string); given {
			headers[header] = text
		}
	}
	if id, given := headers["client_id"]; given && strings.Contains(c.Protocol, "MQTT") && !x.AsAnnotations {
		headers["client_properties"] = []any{"{client_id," + typeAndValue(id) + "}"} // In RabbitMQ, this key is an atom.
	}
	if c.ContainerID != "" {
		headers["container_id"] = c.ContainerID
	}
	x.publish(either(begins, "connection.created", "connection.closed"), headers)
}

func orEmpty(text *string) string {
	if text == nil {
		return ""
	}
	return *text
}

func (x *Exchange) OnChannel(ch apitypes.Channel, begins bool) {
	headers := amqp.Table{
		"pid": x.pid(ch.Name), "name": ch.Name, "connection": x.pid(ch.Connection.Name), "number": int64(ch.Number),
		"vhost": ch.Vhost, "user": ch.User, actingUser: ch.User,
	}
	if !begins {
		headers["consumer_count"] = int64(ch.Consumers)
	}
	x.publish(either(begins, "channel.created", "channel.closed"), headers)
}

func (x *Exchange) OnConsumer(c apitypes.Consumer, begins bool) {
	x.publish(either(begins, "consumer.created", "consumer.deleted"), amqp.Table{
		"consumer_tag": c.Tag, "channel": x.pid(c.Channel.Name), "queue": c.Queue.Name, "vhost": c.Queue.Vhost, actingUser: c.Channel.User,
		"exclusive": c.Exclusive, "ack_required": c.AckRequired, "prefetch_count": int64(c.Prefetch), "arguments": typedTable(c.Arguments),
	})
}

// OnLogin takes the outcome of a client's login. The error's text stays in the log, because it may quote a backend.
func (x *Exchange) OnLogin(given login.Credentials, id *login.Identity, err error) {
	if given.Socket == nil { // An open connection renews its secret.
		return
	}
	local, remote := given.Socket.LocalAddr(), given.Socket.RemoteAddr()
	_, isSecure := given.Socket.(*tls.Conn)
	headers := amqp.Table{
		"connection_name": messaging.ConnectionName(local, remote), "connection_type": "network",
		"protocol": protocolTerm(given.Protocol), "ssl": isSecure,
	}
	if given.Mechanism != "" {
		headers["auth_mechanism"] = given.Mechanism
	}
	if tcp, is := local.(*net.TCPAddr); is {
		headers["host"] = hostTerm(tcp.IP.String())
	}
	if tcp, is := remote.(*net.TCPAddr); is {
		headers["peer_host"] = hostTerm(tcp.IP.String())
		headers["peer_port"] = int64(tcp.Port)
	}
	if err == nil {
		headers["name"] = id.Name
		x.publish("user.authentication.success", headers)
		return
	}
	name := given.ShownUser()
	headers["name"] = name
	headers["error"] = "user '" + name + "' - " + either(errors.Is(err, base.ErrLoginUnchecked), "the login was not checked", "invalid credentials")
	x.publish("user.authentication.failure", headers)
}
