// Package protocolconf has the table of a broker's listeners (listeners.go), and parses the settings of the
// protocols beside AMQP 0-9-1. The settings have the keys and the defaults of rabbitmq.conf. A new setting
// needs its field, a row in Config.setters, and in Parse a default, unless that is zero.
package protocolconf

import (
	"errors"
	"fmt"
	"math"
	"net/netip"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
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
	Binary    bool // all messages are binary, even those that are text
	HTTPLogin bool // the header Authorization stands in for a missing login
}

// setters returns a function for each key, which parses a value into c.
func (c *Config) setters() map[string]func(string) error {
	s, w, m := &c.STOMP, &c.WebSTOMP, &c.MQTT
	setters := map[string]func(string) error{
		"stomp.default_user":           name(&s.User),
		"stomp.default_pass":           func(v string) error { s.Password = v; return nil },
		"stomp.default_vhost":          name(&s.Vhost),
		"stomp.default_topic_exchange": name(&s.TopicExchange),
		"stomp.default_nack_requeue":   either(&s.NackRequeues, "true", "false"),
		"stomp.ssl_cert_login":         either(&s.CertificateLogin, "true", "false"),
		"stomp.implicit_connect":       either(&s.ImplicitConnect, "true", "false"),
		"stomp.hide_server_info":       either(&s.HideServer, "true", "false"),
		"web_stomp.ws_path":            path(&w.Path),
		"web_stomp.ws_frame":           either(&w.Binary, "binary", "text"),
		"web_stomp.use_http_auth":      either(&w.HTTPLogin, "true", "false"),

		// Parse sets the keys in alphabetical order, so mqtt.default_user and mqtt.default_pass override these two for MQTT.
		"anonymous_login_user": func(v string) error { m.User = v; return name(&c.Anonymous.User)(v) },
		"anonymous_login_pass": func(v string) error { m.Password, c.Anonymous.Password = v, v; return nil },

		"mqtt.allow_anonymous":                     either(&m.Anonymous, "true", "false"),
		"mqtt.default_user":                        name(&m.User),
		"mqtt.default_pass":                        func(v string) error { m.Password = v; return nil },
		"mqtt.vhost":                               name(&m.Vhost),
		"mqtt.exchange":                            name(&m.Exchange),
		"mqtt.max_session_expiry_interval_seconds": number(&m.MaxExpiry, 0, math.MaxUint32),
		"mqtt.prefetch":                            number(&m.Prefetch, 1, 1000),
		"mqtt.topic_alias_maximum":                 number(&m.MaxAliases, 0, math.MaxUint16),
		"mqtt.max_packet_size_authenticated":       number(&m.MaxPacket, 1, math.MaxUint32),
		"mqtt.max_retained_bytes":                  byteCount(&m.MaxRetained),
		"mqtt.ssl_cert_login":                      either(&m.CertificateLogin, "true", "false"),
		"mqtt.ignore_colons_in_username":           either(&m.IgnoresColons, "true", "false"),
		"mqtt.dots_separate_levels":                optional(&m.DotsSeparate),
		"mqtt.sparkplug":                           optional(&m.Sparkplug),
		"web_mqtt.ws_path":                         path(&c.WebMQTT.Path),

		"web_amqp.ws_path": path(&c.WebAMQP.Path),

		"stream.advertised_host":     host(&c.Stream.Host),
		"stream.advertised_tls_host": host(&c.Stream.TLSHost),
		"stream.advertised_port":     number(&c.Stream.Port, 1, math.MaxUint16),
		"stream.advertised_tls_port": number(&c.Stream.TLSPort, 1, math.MaxUint16),
		"stream.frame_max":           number(&c.Stream.FrameMax, 0, math.MaxInt32),
		"stream.heartbeat":           number(&c.Stream.Heartbeat, 0, math.MaxUint16),
	}
	setters[AMQPProxyKey] = either(&c.directAMQP, "false", "true")
	for _, l := range Listeners {
		if l.Proxy == ProxyByKey {
			setters[l.Plugin+".proxy_protocol"] = func(v string) error {
				c.proxied[l.Plugin] = v == "true"
				return either(new(bool), "true", "false")(v)
			}
		}
	}
	return setters
}

// IsKey reports whether Parse knows a key.
func IsKey(key string) bool { return new(Config).setters()[key] != nil }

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
	c := Config{
		STOMP:     STOMP{User: "guest", Password: "guest", Vhost: "/", TopicExchange: "amq.topic", NackRequeues: true},
		WebSTOMP:  Web{Path: "/ws"},
		MQTT:      MQTT{Anonymous: true, User: "guest", Password: "guest", Vhost: "/", Exchange: "amq.topic", MaxExpiry: 86400, Prefetch: 10, MaxAliases: 16},
		WebMQTT:   Web{Path: "/ws"},
		WebAMQP:   Web{Path: "/ws"},
		Stream:    Stream{FrameMax: 1 << 20, Heartbeat: 60},
		Anonymous: Login{"guest", "guest"},
		proxied:   map[string]bool{},
	}
	var errs []error
	setters := c.setters()
	for key, value := range base.InKeyOrder(values) {
		if set := setters[key]; set == nil {
			errs = append(errs, fmt.Errorf("protocols: there is no setting %q", key))
		} else if err := set(value); err != nil {
			errs = append(errs, &ValueError{Key: key, Value: value, Err: err})
		}
	}
	if c.Anonymous.User == "none" || c.Anonymous.Password == "none" {
		c.MQTT.Anonymous, c.Anonymous = false, Login{}
	}
	return c, errors.Join(errs...)
}

func name(field *string) func(string) error {
	return func(v string) error {
		*field = v
		if v == "" || len(v) > 255 {
			return errors.New("want a name of 1 to 255 bytes")
		}
		return nil
	}
}

func host(field *string) func(string) error {
	return func(v string) error {
		*field = strings.Trim(v, "[]")
		if _, err := netip.ParseAddr(*field); err != nil && (v == "" || len(v) > 255 || strings.ContainsAny(v, ":/@ ")) {
			return errors.New("want a host without a port")
		}
		return nil
	}
}

func path(field *string) func(string) error {
	return func(v string) error {
		*field = v
		if !strings.HasPrefix(v, "/") || strings.ContainsAny(v, "?# ") {
			return errors.New("want a path such as /ws")
		}
		return nil
	}
}

// number takes "infinity" for the highest number.
func number(field *uint32, least, most uint32) func(string) error {
	return func(v string) error {
		n, err := strconv.ParseUint(v, 10, 32)
		*field = uint32(n)
		if v == "infinity" {
			*field = most
		} else if err != nil || *field < least || *field > most {
			return fmt.Errorf("want a number from %d to %d", least, most)
		}
		return nil
	}
}

func byteCount(field *int64) func(string) error {
	return func(v string) error {
		n, err := strconv.ParseInt(v, 10, 64)
		if err != nil || n < 1 {
			return errors.New("want a number of bytes from 1 on, without a unit")
		}
		*field = n
		return nil
	}
}

func optional(field **bool) func(string) error {
	return func(v string) error {
		*field = new(bool)
		return either(*field, "true", "false")(v)
	}
}

func either(field *bool, yes, no string) func(string) error {
	return func(v string) error {
		*field = v == yes
		if v != yes && v != no {
			return fmt.Errorf("want %s or %s", yes, no)
		}
		return nil
	}
}
