package rabbitconf

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
)

func TestTLSOptionsAndListenersReachTheBroker(t *testing.T) {
	own := testcert.NewAuthority(t).Issue("broker")
	inTerms := func(options string) string {
		return `[{rabbit, [{ssl_listeners, [1]}, {ssl_options, [{certfile, "/c"}, ` + options + `]}]}, {ssl, [{versions, ['tlsv1.2']}]}].`
	}
	for name, c := range map[string]struct {
		files files
		want  string
	}{
		"chain":           {files{conf: amqps + "ssl_options.cacertfile = " + own.CertFile}, `{"ssl_options.cacertfile":|!--tls-client-ca|!notable`},
		"missing chain":   {files{conf: amqps + "ssl_options.cacertfile = /missing"}, "!--tls-options|only the certificates in certfile"},
		"key in certfile": {files{conf: amqps + "ssl_options.password = p"}, `--tls-key=/amqp.pem|{"ssl_options.password":"p"}`},
		"depth":           {files{conf: verified + "ssl_options.depth = 2\nssl_options.honor_ecc_order = true"}, `"ssl_options.depth":"2"}|!notable`},
		"revocable":       {files{conf: verified + "ssl_options.fail_if_no_peer_cert = false\nssl_options.crl_check = peer"}, "--tls-client-optional=true"},
		"given":           {files{conf: amqps + https, "--tls-cert": "/given"}, "!--tls-options|!notable"},
		"older https": {
			files{conf: "management.listener.ssl = true\nmanagement.listener.ssl_opts.certfile = /w\n" +
				"management.listener.ssl_opts.verify = verify_peer\nmanagement.listener.ssl_opts.cacertfile = /ca"},
			`--tls-cert=/w|{"management.ssl.cacertfile":"/ca","management.ssl.verify":"verify_peer"}`,
		},
		"unknown curves":  {files{terms: inTerms(`{eccs, [sect571r1, sect571k1]}`)}, "!--tls-options|notable|other curves"},
		"disjoint curves": {files{terms: inTerms(`{eccs, [secp384r1]}, {supported_groups, [x25519]}`)}, `{"ssl_options.eccs.1":"secp384r1"}|notable`},
		"replaced":        {files{conf: verified, terms: inTerms(`{depth, 1}`)}, "notable|advanced.config replaces|!--tls-client-ca"},
		"own versions":    {files{terms: inTerms(`{versions, ['tlsv1.3']}`)}, `{"ssl_options.versions.1":"tlsv1.3"}`},
		"cipher terms": {
			files{terms: inTerms(`{ciphers, [{ecdhe_rsa, aes_256_gcm, aead, sha384}, {rsa, aes_128_cbc, sha},
				#{cipher => aes_128_gcm, key_exchange => any, mac => aead, prf => sha256}]}`)},
			`"TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384"|"TLS_RSA_WITH_AES_128_CBC_SHA"|"TLS_AES_128_GCM_SHA256"|!"tlsv1.2"`,
		},
		"crl terms": {
			files{terms: inTerms(`{verify, verify_peer}, {cacertfile, "/ca"}, {crl_check, true}, {crl_cache, {ssl_crl_hash_dir, {internal, [{dir, "/d"}]}}}`)},
			`internal.dir":"/d"|!notable`,
		},
		"host terms": {
			files{terms: inTerms(`{sni_hosts, [{"a.example", [{certfile, "` + own.CertFile + `"}, {keyfile, "` + own.KeyFile + `"}]},
				{"b.example", [{certfile, "/missing"}]}]}`)},
			`"ssl_options.sni_hosts.a.example.certfile"|!"ssl_options.sni_hosts.b|open /missing`,
		},
		"both wildcards":  {files{conf: "listeners.tcp.1 = 127.0.0.1:1\nlisteners.tcp.2 = 1\nlisteners.tcp.3 = :::1"}, "--amqp=:1\n|!notable"},
		"a taken port":    {files{conf: "listeners.tcp.1 = 1\nlisteners.tcp.2 = 15672"}, "--amqp=:1\n|http has its port"},
		"shared metrics":  {files{conf: "prometheus.tcp.port = 15672"}, "--prometheus=-|http has its port"},
		"proxied streams": {files{terms: "[{rabbitmq_stream, [{proxy_protocol, true}]}]."}, `--stream=|{"amqp.proxy_protocol":"false","stream.proxy_protocol":"true"}`},
	} {
		c.files["enabled_plugins"] = "[rabbitmq_management, rabbitmq_prometheus, rabbitmq_stream]."
		t.Run(name, func(t *testing.T) { expectProtocols(t, c.files, c.want) })
	}
}

func TestGivenTLSOptionsDropNoneOfTheFileSilently(t *testing.T) {
	got := describe(t, files{conf: amqps + "ssl_options.versions.1 = tlsv1.3", "--tls-options": "{ssl_options.password: p}"})
	testsupport.ExpectText(t, "the translation", got, "risky rabbitmq.conf line 3")
}
