package rabbitconf

import (
	"cmp"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
)

func TestProtocolPluginsOpenTheirListenersOnlyIfThatIsSafe(t *testing.T) {
	const plugins, stomp, web = "enabled_plugins", "[rabbitmq_stomp].", "[rabbitmq_web_stomp, rabbitmq_management]."
	issued := testcert.NewAuthority(t).Issue("broker")
	cert, key := issued.CertFile, issued.KeyFile
	own := func(prefix string) string {
		return prefix + "certfile = " + cert + "\n" + prefix + "keyfile = " + key + "\n"
	}
	stomps, webs := own(amqpTLS)+"stomp.listeners.ssl.1 = 61614\n", own("web_stomp.ssl.")+"web_stomp.ssl.port = 15673\n"
	verify := "ssl_options.verify = verify_peer\nssl_options.cacertfile = " + cert + "\n"
	for name, c := range map[string]struct {
		files files
		want  string // texts between |; one after ! must be absent
	}{
		"stomp":           {files{plugins: stomp}, "--stomp=:61613|!--web-stomp|!notable"},
		"web":             {files{plugins: web}, "--stomp=:61613|--web-stomp=0.0.0.0:15674|!notable"},
		"no plugin":       {files{conf: stomps + webs + "stomp.listeners.tcp.1 = 1\nweb_stomp.port = 2"}, "!--stomp|!--web|!--tls|rabbitmq_stomp is not enabled"},
		"addresses":       {files{plugins: web, conf: "stomp.listeners.tcp.1 = ::1:1\nweb_stomp.tcp.port = 2\nweb_stomp.port = 3\nweb_stomp.tcp.ip = 10.0.0.1"}, "--stomp=[::1]:1|--web-stomp=10.0.0.1:2"},
		"none":            {files{plugins: web, conf: "stomp.listeners.tcp = none\nweb_stomp.tcp.listener = none"}, "--stomp=-|--web-stomp=-"},
		"unix socket":     {files{plugins: stomp, conf: "stomp.listeners.tcp.1 = unix:/s:0"}, "!--stomp"},
		"bad port":        {files{plugins: stomp, conf: "stomp.listeners.tcp.1 = many"}, "!--stomp|its port"},
		"settings":        {files{plugins: web, conf: "stomp.default_pass = \"True\" ; x\nweb_stomp.ws_frame = binary"}, `--protocols={"stomp.default_pass":"\"True\" ; x","web_stomp.ws_frame":"binary"}`},
		"bad setting":     {files{plugins: web, conf: "stomp.implicit_connect = no"}, "!--stomp|!--web|!--protocols|want true or false"},
		"misspelt":        {files{plugins: web, conf: "web_stomp.listener = 127.0.0.1:1"}, "--stomp=|!--web|web_stomp.listener can't be applied"},
		"tuning":          {files{plugins: web, conf: "stomp.num_acceptors.ssl = 1\nweb_stomp.ssl.backlog = 1\nweb_stomp.cowboy_opts.max_headers = 1"}, "--stomp=|--web-stomp=|!notable"},
		"proxy alone":     {files{plugins: web, conf: "stomp.proxy_protocol = true"}, `--stomp=|--web-stomp=|--proxy-from=|"amqp.proxy_protocol":"false"`},
		"proxy for all":   {files{plugins: stomp, conf: "stomp.proxy_protocol = true\nproxy_protocol = true"}, "--stomp=|--proxy-from="},
		"proxy given":     {files{plugins: stomp, conf: "stomp.proxy_protocol = true", "--proxy-from": "10.0.0.1"}, "--stomp="},
		"given":           {files{conf: "stomp.default_user = u", "--stomp": ":1"}, "--protocols=|!--stomp="},
		"tls":             {files{plugins: stomp, conf: stomps + verify}, "--stomp=|--stomps=:61614|--tls-cert=|--tls-client-ca="},
		"tls logins":      {files{plugins: stomp, conf: stomps + verify + "ssl_options.fail_if_no_peer_cert = false\nstomp.ssl_cert_login = true"}, "--tls-client-optional=true"},
		"weaker tls":      {files{plugins: stomp, conf: stomps + verify + "ssl_options.crl_check = maybe"}, "!--stomps|!--tls|ssl_options.crl_check can't be applied"},
		"no certificate":  {files{plugins: stomp, conf: "stomp.listeners.ssl.1 = 1"}, "!--stomps|lacks a certfile"},
		"missing file":    {files{plugins: stomp, conf: stomps + "ssl_options.keyfile = /missing"}, "!--stomps|!--tls|can't be used"},
		"https keeps its": {files{plugins: web, conf: stomps + own(managementTLS)}, `--stomps=|"management.ssl.certfile":|!notable`},
		"web tls":         {files{plugins: web, conf: webs}, "--web-stomps=0.0.0.0:15673|--tls-cert=" + cert},
		"web beside":      {files{plugins: web, conf: webs + amqps + "ssl_options.keyfile = /k"}, `--web-stomps=|--tls-cert=/amqp.pem|"web_stomp.ssl.certfile":|!notable`},
		"weaker web tls":  {files{plugins: web, conf: webs + "web_stomp.ssl.ciphers.1 = RC4-MD5"}, "!--web-stomps|--web-stomp=|!--tls"},
		"stream":          {files{plugins: "[rabbitmq_stream_management].", conf: "stream.advertised_host = a\nstream.initial_credits = 1"}, `--stream=:5552|{"stream.advertised_host":"a"}|!notable`},
		"streams":         {files{plugins: "[rabbitmq_stream].", conf: own(amqpTLS) + "stream.listeners.tcp = none\nstream.listeners.ssl.1 = 5551"}, "--stream=-|--streams=:5551|--tls-cert="},
		"no stream":       {files{plugins: stomp, conf: "stream.listeners.tcp.1 = 1"}, "!--stream|rabbitmq_stream is not enabled"},
		"terms": {files{plugins: web, terms: `[{rabbitmq_stomp, [{tcp_listeners, [{"127.0.0.1", 1}]}, {default_user, [{login, "u"}, {passcode, "p"}]}]},
			{rabbitmq_web_stomp, [{tcp_config, []}]}].`}, `--stomp=127.0.0.1:1|--web-stomp=-|{"stomp.default_pass":"p","stomp.default_user":"u"}`},
	} {
		t.Run(name, func(t *testing.T) { expectProtocols(t, c.files, c.want) })
	}
}

func TestAFileAloneOpensOnlyTheListenersThatItNames(t *testing.T) {
	wantTranslation(t, "stomp.listeners.tcp.default = 61000", "stomp", ":61000", "")
	wantTranslation(t, "stomp.default_vhost = v", "stomp", "", "")
}

// expectProtocols checks the texts between the bars of want. A text after ! must be absent.
func expectProtocols(t *testing.T, installation files, want string) {
	t.Helper()
	got := describe(t, installation)
	for one := range strings.SplitSeq(want+"|!risky|!error", "|") {
		text, absent := strings.CutPrefix(one, "!")
		if absent && strings.HasPrefix(text, "--") {
			text = "\n" + text // A reason may name the flag.
		}
		if strings.Contains("\n"+got, text) == absent {
			t.Errorf("want %q, got:\n%s", one, got)
		}
	}
}

func TestWebAMQPOpensItsListenersOnlyWithItsPlugin(t *testing.T) {
	issued := testcert.NewAuthority(t).Issue("broker")
	secure := "web_amqp.ssl.port = 1\nweb_amqp.ssl.certfile = " + issued.CertFile + "\nweb_amqp.ssl.keyfile = " + issued.KeyFile
	for name, c := range map[string]struct {
		files files
		want  string
	}{
		"defaults":  {files{}, "--web-amqp=0.0.0.0:15678|!--web-amqps|!notable"},
		"no plugin": {files{"enabled_plugins": "[].", conf: "web_amqp.tcp.port = 1"}, "!--web-amqp|rabbitmq_web_amqp is not enabled"},
		"settings":  {files{conf: "web_amqp.tcp.ip = 10.0.0.1\nweb_amqp.ws_path = /amqp"}, `--web-amqp=10.0.0.1:15678|{"web_amqp.ws_path":"/amqp"}`},
		"tls":       {files{conf: secure}, "--web-amqps=0.0.0.0:1|--tls-cert="},
	} {
		c.files["enabled_plugins"] = cmp.Or(c.files["enabled_plugins"], "[rabbitmq_web_amqp, rabbitmq_management].")
		t.Run(name, func(t *testing.T) { expectProtocols(t, c.files, c.want) })
	}
}

func TestMQTTOpensItsListenersOnlyIfThatIsSafe(t *testing.T) {
	const open, closed = "--mqtt=:1883|--web-mqtt=0.0.0.0:15675|", "!--mqtt|!--web-mqtt|"
	issued := testcert.NewAuthority(t).Issue("broker")
	own := func(prefix string) string {
		return prefix + "certfile = " + issued.CertFile + "\n" + prefix + "keyfile = " + issued.KeyFile + "\n"
	}
	mqtts := own(amqpTLS) + "mqtt.listeners.ssl.1 = 8883\nssl_options.verify = verify_peer\nssl_options.cacertfile = " + issued.CertFile + "\n"
	for name, c := range map[string]struct {
		files files
		want  string
	}{
		"defaults":      {files{}, open + "!--stomp|!notable"},
		"no web":        {files{"enabled_plugins": "[rabbitmq_mqtt]."}, "--mqtt=|!--web-mqtt|!notable"},
		"no plugin":     {files{"enabled_plugins": "[].", conf: "mqtt.listeners.tcp.1 = 1"}, closed + "rabbitmq_mqtt is not enabled"},
		"tls":           {files{conf: mqtts + "ssl_options.fail_if_no_peer_cert = false\nmqtt.ssl_cert_login = true"}, "--mqtts=:8883|--tls-client-ca=|--tls-client-optional=true"},
		"web tls":       {files{conf: own("web_mqtt.ssl.") + "web_mqtt.ssl.ip = 10.0.0.1"}, "--web-mqtts=10.0.0.1:15676|--tls-cert="},
		"client ids":    {files{conf: mqtts + "mqtt.ssl_cert_client_id_from = distinguished_name"}, closed + "mqtt.ssl_cert_client_id_from can't be applied"},
		"annotation":    {files{conf: "mqtt.message_interceptors.incoming.set_client_id_annotation.enabled = true"}, closed + "forge"},
		"anonymous":     {files{conf: "anonymous_login_user = none\nanonymous_login_pass = \"True\" ; x"}, open + `{"anonymous_login_pass":"\"True\" ; x","anonymous_login_user":"none"}`},
		"bad anonymous": {files{terms: `[{rabbit, [{anonymous_login_user, <<"">>}]}].`}, closed + "anonymous_login_user can't be applied"},
		"bad switch":    {files{conf: "mqtt.allow_anonymous = no"}, closed + "want true or false"},
		"replaced":      {files{conf: "mqtt.allow_anonymous = false", "--protocols": "{mqtt.vhost: v}"}, "notable rabbitmq.conf line 1|repeat this one there"},
		"ttl":           {files{conf: "mqtt.subscription_ttl = 1800001"}, open + `{"` + sessionExpiry + `":"1801"}`},
		"no ttl":        {files{conf: "mqtt.subscription_ttl = undefined"}, `"infinity"`},
		"both ttls":     {files{conf: sessionExpiry + " = 5\nmqtt.subscription_ttl = 1000"}, `:"5"}`},
		"prefetch":      {files{conf: "mqtt.prefetch = 5000"}, open + "!--protocols|the default applies"},
		"differences":   {files{conf: "mqtt.disconnect_on_unauthorized = false\nmqtt.max_packet_size_unauthenticated = 9"}, open + "disconnects|64 KiB"},
		"tuning": {files{conf: "mqtt.num_acceptors.ssl = 1\nmqtt.ssl_cert_login_san_type = dns\nmqtt.durable_queue_type = quorum\nmqtt.mailbox_soft_limit = 1\n" +
			"mqtt.disconnect_on_unauthorized = true\nmqtt.tcp_listen_options.linger.on = true\nweb_mqtt.cowboy_opts.timeout = 1"}, open + "!notable"},
		"terms": {files{terms: `[{rabbitmq_mqtt, [{tcp_listeners, [{"127.0.0.1", 1}]}, {default_user, <<"u">>}, {allow_anonymous, false}]},
			{rabbitmq_web_mqtt, [{tcp_config, [{port, 2}]}]}].`}, `--mqtt=127.0.0.1:1|--web-mqtt=0.0.0.0:2|{"mqtt.allow_anonymous":"false","mqtt.default_user":"u"}`},
	} {
		c.files["enabled_plugins"] = cmp.Or(c.files["enabled_plugins"], "[rabbitmq_web_mqtt, rabbitmq_management].")
		t.Run(name, func(t *testing.T) { expectProtocols(t, c.files, c.want) })
	}
}
