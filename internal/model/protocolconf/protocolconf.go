// Package protocolconf has the table of a broker's listeners (listeners.go), and parses the settings of the
// protocols beside AMQP 0-9-1. The settings have the keys and the defaults of rabbitmq.conf. A new setting
// needs its field, and a row in keys.go.
package protocolconf

import (
	"errors"
	"fmt"

	"github.com/mirrormq/mirrormq/internal/base/setting"
)

// Config holds all settings.
type Config struct {
	STOMP  STOMP
	MQTT   MQTT
	Stream Stream
	// WebAMQP, WebSTOMP and WebMQTT have what differs over WebSocket.
	WebAMQP, WebSTOMP, WebMQTT Web
	// Anonymous is the login of an AMQP 1.0 client that chooses the mechanism ANONYMOUS. An empty user refuses it.
	Anonymous Login

	proxied    map[string]bool // the key proxy_protocol, by Listener.Plugin
	directAMQP bool            // AMQPProxyKey is false
}

// AMQPProxyKey turns the PROXY protocol off for AMQP, so that other protocols can have it alone.
const AMQPProxyKey = "amqp.proxy_protocol"

// IsProxied reports whether the connections from the broker's proxies to a listener begin with a PROXY header.
func (c Config) IsProxied(l Listener) bool {
	return (l.Proxy == ProxyByDefault && !c.directAMQP) || (l.Proxy == ProxyByKey && c.proxied[l.Plugin])
}

// Login is a user with its password.
type Login struct{ User, Password string }

// STOMP holds the settings of STOMP.
type STOMP struct {
	User, Password string // of a client that sends no login
	Vhost          string // of a client that names no host
	TopicExchange  string
	NackRequeues   bool // unless the NACK says otherwise
	// CertificateLogin takes the user's name from the certificate of a client that sends no login.
	CertificateLogin bool
	ImplicitConnect  bool // a client may leave out CONNECT
	HideServer       bool // CONNECTED does not name the broker's version
}

// MQTT holds the settings of MQTT.
type MQTT struct {
	Anonymous      bool   // a client may send no login
	User, Password string // of such a client
	Vhost          string // of a client that names none
	Exchange       string
	// MaxExpiry bounds how long a session outlasts its connection, in seconds. The highest number means for ever.
	MaxExpiry        uint32
	Prefetch         uint32 // the unacknowledged messages of one client
	MaxAliases       uint32
	MaxPacket        uint32 // in bytes; 0 for the broker's limit on messages
	CertificateLogin bool   // as in STOMP
	MaxRetained      int64  // bounds the memory of all retained messages, in bytes; 0 for a share of the watermark
	IgnoresColons    bool   // a user name never begins with a vhost
	// These two choose the routing keys of topics for the whole cluster. nil keeps the cluster's choice.
	DotsSeparate, Sparkplug *bool
}

// Stream holds the settings of the stream protocol.
type Stream struct {
	// The broker tells clients to connect to these hosts and ports. They are "" and 0 unless they are set.
	Host, TLSHost string
	Port, TLSPort uint32
	FrameMax      uint32 // in bytes; 0 for the broker's limit on messages
	Heartbeat     uint32 // in seconds; 0 for none
}

// Web holds the settings of a protocol over WebSocket.
type Web struct {
	Path      string
	Origins   []string // the web pages that may connect, or "*"; if it is empty, all may connect, but none is trusted
	HSTS      string   // the header Strict-Transport-Security; "" for none
	Binary    bool     // all messages are binary, even those that are text
	HTTPLogin bool     // the header Authorization stands in for a missing login
}

// IsKey reports whether Parse knows a key.
func IsKey(key string) bool {
	r := setting.NewReader(map[string]string{key: ""})
	read(r)
	return len(r.Unread()) == 0
}

// ValueError is returned by Parse for a wrong value. No password is ever wrong.
type ValueError struct {
	Key, Value string
	Err        error // says which values are right
}

func (e *ValueError) Error() string { return "protocols: " + e.Key + " " + e.Reason() }

// Reason describes the problem without the key.
func (e *ValueError) Reason() string { return fmt.Sprintf("%q: %v", e.Value, e.Err) }

// Parse returns the defaults, changed by the given values. The error names each wrong key, and shows no password.
func Parse(values map[string]string) (Config, error) {
	r := setting.NewReader(values)
	c := read(r)
	var errs []error
	for _, note := range r.Notes {
		errs = append(errs, &ValueError{Key: note.Key, Value: values[note.Key], Err: errors.New(note.Why)})
	}
	for _, key := range r.Unread() {
		errs = append(errs, fmt.Errorf("protocols: there is no setting %q", key))
	}
	return c, errors.Join(errs...)
}
