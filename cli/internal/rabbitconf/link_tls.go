package rabbitconf

import (
	"net/url"
	"strings"
)

// linkTLSPrefix begins the keys with which RabbitMQ's shovels and federation links connect.
const linkTLSPrefix = "amqp_client.ssl_options."

// linkTLS adds one of those keys to the flag link-tls.
func linkTLS(t *translator, s Setting) {
	option, _, _ := strings.Cut(strings.TrimPrefix(s.Key, linkTLSPrefix), ".")
	if option == "crl_cache" && strings.HasSuffix(s.Key, ".internal.dir") {
		option = "crl_dir"
	}
	switch option {
	case "cacertfile", "certfile", "keyfile", "password", "verify", "depth", "crl_check", "crl_dir", "server_name_indication":
		earlier, _ := t.take("link-tls")
		t.set("link-tls", strings.TrimPrefix(earlier.Value+"&"+option+"="+url.QueryEscape(s.Value), "&"), s, "")
	case "fail_if_no_peer_cert", "secure_renegotiate", "reuse_sessions", "honor_cipher_order", "honor_ecc_order", "log_alert", "log_level":
		t.leave(s, "links don't need it")
	case "customize_hostname_check":
		t.warn(s, "links check host names as HTTPS does, with wildcards")
	case "versions":
		t.leaveRisky(s, !t.linksAllowTLS12(), "links use TLS 1.2 and 1.3: add tlsv1.2, and let the other broker demand 1.3")
	case "crl_cache":
		t.leaveRisky(s, !strings.HasSuffix(s.Key, ".internal.http"), "links download revocation lists within 5 s; for files, use ssl_crl_hash_dir")
	default:
		t.leaveRisky(s, true, "links have no such TLS option, and use Go's default: remove it")
	}
}

func (t *translator) linksAllowTLS12() bool {
	for key, value := range t.values {
		if strings.HasPrefix(key, linkTLSPrefix+"versions.") && value == "tlsv1.2" {
			return true
		}
	}
	return false
}
