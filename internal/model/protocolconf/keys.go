package protocolconf

import (
	"errors"
	"math"
	"net/netip"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base/setting"
)

// read asks for every key, whatever the others say: IsKey depends on that.
func read(r *setting.Reader) Config {
	anonymous := Login{r.Checked("anonymous_login_user", "guest", checkName), r.Checked("anonymous_login_pass", "guest", nil)}
	c := Config{
		STOMP:      readSTOMP(r),
		MQTT:       readMQTT(r, anonymous),
		Stream:     readStream(r),
		WebAMQP:    readWeb(r, "web_amqp"),
		WebMQTT:    readWeb(r, "web_mqtt"),
		WebSTOMP:   readWebSTOMP(r),
		Anonymous:  anonymous,
		directAMQP: !r.Yes(AMQPProxyKey, true),
		proxied:    map[string]bool{},
	}
	for _, l := range Listeners {
		if l.Proxy == ProxyByKey {
			c.proxied[l.Plugin] = r.Yes(l.Plugin+".proxy_protocol", false)
		}
	}
	if anonymous.User == "none" || anonymous.Password == "none" {
		c.MQTT.Anonymous, c.Anonymous = false, Login{}
	}
	return c
}

// readWeb reads the keys that all plugins for WebSocket have.
func readWeb(r *setting.Reader, plugin string) Web {
	web := Web{
		Path:    r.Checked(plugin+".ws_path", "/ws", checkPath),
		Origins: readOrigins(r, plugin+".allow_origins"),
		HSTS:    r.Text(plugin + ".hsts.policy"),
	}
	if r.Checked(plugin+".allow_origins", "", checkNoList) == "none" { // As in RabbitMQ, "none" removes the list.
		web.Origins = nil
	}
	return web
}

func readWebSTOMP(r *setting.Reader) Web {
	web := readWeb(r, "web_stomp")
	web.Binary = r.OneOf("web_stomp.ws_frame", "text", "binary", "text") == "binary"
	web.HTTPLogin = r.Yes("web_stomp.use_http_auth", false)
	return web
}

func readSTOMP(r *setting.Reader) STOMP {
	return STOMP{
		User:             r.Checked("stomp.default_user", "guest", checkName),
		Password:         r.Checked("stomp.default_pass", "guest", nil),
		Vhost:            r.Checked("stomp.default_vhost", "/", checkName),
		TopicExchange:    r.Checked("stomp.default_topic_exchange", "amq.topic", checkName),
		NackRequeues:     r.Yes("stomp.default_nack_requeue", true),
		CertificateLogin: r.Yes("stomp.ssl_cert_login", false),
		ImplicitConnect:  r.Yes("stomp.implicit_connect", false),
		HideServer:       r.Yes("stomp.hide_server_info", false),
	}
}

func readMQTT(r *setting.Reader, anonymous Login) MQTT {
	return MQTT{
		Anonymous:        r.Yes("mqtt.allow_anonymous", true),
		User:             r.Checked("mqtt.default_user", anonymous.User, checkName),
		Password:         r.Checked("mqtt.default_pass", anonymous.Password, nil),
		Vhost:            r.Checked("mqtt.vhost", "/", checkName),
		Exchange:         r.Checked("mqtt.exchange", "amq.topic", checkName),
		MaxExpiry:        number(r, "mqtt.max_session_expiry_interval_seconds", math.MaxUint32, 0, math.MaxUint32),
		Prefetch:         number(r, "mqtt.prefetch", 10, 1, 1000),
		MaxAliases:       number(r, "mqtt.topic_alias_maximum", 16, 0, math.MaxUint16),
		MaxPacket:        number(r, "mqtt.max_packet_size_authenticated", 0, 1, math.MaxUint32),
		CertificateLogin: r.Yes("mqtt.ssl_cert_login", false),
		MaxRetained:      byteCount(r, "mqtt.max_retained_bytes"),
		IgnoresColons:    r.Yes("mqtt.ignore_colons_in_username", false),
		DotsSeparate:     optional(r, "mqtt.dots_separate_levels"),
		Sparkplug:        optional(r, "mqtt.sparkplug"),
	}
}

func readStream(r *setting.Reader) Stream {
	return Stream{
		Host:      strings.Trim(r.Checked("stream.advertised_host", "", checkHost), "[]"),
		TLSHost:   strings.Trim(r.Checked("stream.advertised_tls_host", "", checkHost), "[]"),
		Port:      number(r, "stream.advertised_port", 0, 1, math.MaxUint16),
		TLSPort:   number(r, "stream.advertised_tls_port", 0, 1, math.MaxUint16),
		FrameMax:  number(r, "stream.frame_max", 1<<20, 0, math.MaxInt32),
		Heartbeat: number(r, "stream.heartbeat", 60, 0, math.MaxUint16),
	}
}

func checkName(v string) error {
	if v == "" || len(v) > 255 {
		return errors.New("want a name of 1 to 255 bytes")
	}
	return nil
}

func checkHost(v string) error {
	if _, err := netip.ParseAddr(strings.Trim(v, "[]")); err != nil && (checkName(v) != nil || strings.ContainsAny(v, ":/@ ")) {
		return errors.New("want a host without a port")
	}
	return nil
}

func checkPath(v string) error {
	if !strings.HasPrefix(v, "/") || strings.ContainsAny(v, "?# ") {
		return errors.New("want a path such as /ws")
	}
	return nil
}

func checkNoList(v string) error {
	if v != "none" {
		return errors.New("give each origin a key of its own, which ends in .1, .2 and so on")
	}
	return nil
}

// number takes "infinity" for the highest number.
func number(r *setting.Reader, key string, standard, least, most uint32) uint32 {
	if r.Text(key) == "infinity" {
		return most
	}
	return uint32(r.Number(key, int64(standard), int64(least), int64(most)))
}

func byteCount(r *setting.Reader, key string) int64 {
	n, err := strconv.ParseInt(r.Text(key), 10, 64)
	if r.Has(key) && (err != nil || n < 1) {
		r.Refuse(key, "want a number of bytes from 1 on, without a unit")
	}
	return n
}

// optional returns nil if the key is not set.
func optional(r *setting.Reader, key string) *bool {
	if !r.Has(key) {
		return nil
	}
	return new(r.Yes(key, false))
}
