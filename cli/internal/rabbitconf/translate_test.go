package rabbitconf

import (
	"strings"
	"testing"
)

func translate(t *testing.T, text string) (flags map[string]string, left map[string]string) {
	t.Helper()
	settings, err := Parse("-", text)
	if err != nil {
		t.Fatal(err)
	}
	flags, left = map[string]string{}, map[string]string{}
	translation := Translate(settings)
	for _, f := range translation.Flags {
		flags[f.Name] = f.Value
	}
	for _, l := range translation.Left {
		left[l.Key] = l.Why
	}
	return flags, left
}

const (
	amqps    = "listeners.ssl.default = 5671\nssl_options.certfile = /amqp.pem\n"
	https    = "management.ssl.port = 15671\nmanagement.ssl.certfile = /web.pem\n"
	verified = amqps + "ssl_options.cacertfile = /ca.pem\nssl_options.verify = verify_peer\n"
)

func TestSettingsBecomeFlags(t *testing.T) {
	for text, want := range map[string][2]string{
		"":                                  {"amqp", ":5672"},
		"listeners.tcp.default = 5673":      {"amqp", ":5673"},
		"listeners.tcp.local_v6 = ::1:5672": {"amqp", "[::1]:5672"},
		"listeners.tcp = none":              {"amqp", "-"},
		"management.tcp.ip = 10.0.0.1":      {"http", "10.0.0.1:15672"},
		"default_user = u\ndefault_pass = 'a#b' # mine": {"admin-password", "a#b"},
		`heartbeat = "30"`:                                                 {"heartbeat", "30s"},
		"consumer_timeout = 1800000":                                       {"consumer-timeout", "1800000ms"},
		"heartbeat=30 # s":                                                 {"heartbeat", "30s"},
		"disk_free_limit.absolute = 2GB":                                   {"disk-free-limit", "2GB"},
		"log.console.level = warning":                                      {"log-level", "warn"},
		"heartbeat = 10\nheartbeat = 20":                                   {"heartbeat", "20s"},
		"management.load_definitions = /d":                                 {"load-definitions", "/d"},
		"management.listener.port = 15671\nmanagement.listener.ssl = true": {"https", "0.0.0.0:15671"},
		"default_user = u\ndefault_pass = \"a\"b\"":                        {"admin-password", `"a"b"`},
		"disk_free_limit.absolute = 2Gi":                                   {"disk-free-limit", "2GiB"},
		"disk_free_limit.absolute = 3G":                                    {"disk-free-limit", "3GB"},
		"listeners.tcp.a = 1\nlisteners.tcp = none":                        {"amqp", "-"},
		"listeners.tcp.u = unix:/run/mq.sock:0":                            {"amqp", "-"},
		https + amqps:                                                      {"tls-cert", "/amqp.pem"},
		https + "listeners.ssl.default = 5671":                             {"tls-cert", ""},
		"ssl_options.certfile = /amqp.pem\n" + https:                       {"tls-cert", "/web.pem"},
		verified: {"tls-client-ca", "/ca.pem"},
		verified + "ssl_options.fail_if_no_peer_cert = true":  {"tls-client-ca", "/ca.pem"},
		verified + "ssl_options.fail_if_no_peer_cert = false": {"tls-client-ca", ""},
		"cluster_partition_handling = pause_minority":         {"pause-minority", "true"},
		"cluster_partition_handling = ignore":                 {"pause-minority", ""},
		"connection_max = 7":                                  {"max-connections", "7"},
		"cluster_formation.classic_config.nodes.1 = rabbit@a\ncluster_formation.classic_config.nodes.2 = rabbit@b": {"cluster", "a=a:6222,b=b:6222"},
	} {
		if flags, _ := translate(t, text); flags[want[0]] != want[1] {
			t.Errorf("%s: the flags are %v, want the flag and value %s", text, flags, want)
		}
	}
}

func TestUntranslatableSettingsAreListed(t *testing.T) {
	for text, want := range map[string]string{
		"cluster_partition_handling = autoheal":          "without a majority",
		"log.file = /x":                                  "standard error",
		"listeners.tcp.u = unix:/run/mq.sock:0":          "TCP only",
		"default_user = u":                               "no password",
		"default_user = u\ndefault_pass = encrypted:abc": "encrypted",
		"vm_memory_high_watermark.absolute = much":       "not a size",
		"something.else = 1":                             "no such setting",
	} {
		flags, left := translate(t, text)
		found := false
		for _, why := range left {
			found = found || strings.Contains(why, want)
		}
		if !found {
			t.Errorf("%s: the flags are %v, and the settings left out are %v; want a reason that contains %s", text, flags, left, want)
		}
	}
}

func TestOtherFormatsAreRefused(t *testing.T) {
	for text, want := range map[string]string{
		"% Erlang\n[{rabbit, []}].": "Erlang terms",
		"a = 1\n\nnonsense":         "line 3: want key = value",
	} {
		if _, err := Parse("-", text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got the error %v, want one with %s", text, err, want)
		}
	}
}

func TestOmittedSettingsThatWeakenSecurityAreMarked(t *testing.T) {
	for _, c := range []struct{ text, want string }{
		{verified + https + "loopback_users.guest = true\ndefault_pass = guest\ninclude none/*.conf", ""},
		{"auth_mechanisms.1 = EXTERNAL\nauth_mechanisms.2 = PLAIN\nauth_backends.1 = internal", ""},
		{"auth_backends.1 = amqp\nauth_backends.2 = internal", "auth_backends.1"},
		{amqps + "ssl_options.versions.1 = tlsv1.3\nssl_options.versions.2 = tlsv1.2", ""},
		{amqps + "ssl_options.versions.1 = tlsv1.3", ""},
		{amqps + "ssl_options.ciphers.1 = TLS_AES_256_GCM_SHA384", "ssl_options.ciphers.1"},
		{amqps + "ssl_options.verify = verify_peer", "ssl_options.verify"},
		{verified + "ssl_options.crl_check = maybe", "ssl_options.crl_check"},
		{https + "management.ssl.verify = verify_peer", "management.ssl.verify"},
		{"loopback_users.admin = true", "loopback_users.admin"},
		{"default_password = secret", "default_password"},
		{"default_pass = encrypted:abc", "default_pass"},
		{"auth_mechanisms.1 = GSSAPI", "auth_mechanisms.1"},
		{"auth_backends.1 = ldap\nauth_ldap.servers.1 = h", "auth_ldap.queries.vhost_access"},
		{"auth_backends.1.authn = ldap\nauth_backends.1.authz = internal\nauth_ldap.servers.1 = h\nauth_ldap.log = true\nauth_ldap.use_sll = true", "auth_ldap.use_sll"},
		{"prometheus.authentication.enabled = true", "prometheus.authentication.enabled"},
		{"include none.conf", "include"},
	} {
		settings, err := Parse("-", c.text)
		got := ""
		for _, l := range Translate(settings).Left {
			if l.Loss == Risky {
				got += l.Key
			}
		}
		if err != nil || got != c.want {
			t.Errorf("%q: the risky settings are %q (error %v), want %q", c.text, got, err, c.want)
		}
	}
}

// wantTranslation checks a flag's value, and the keys that the operator is warned of.
func wantTranslation(t *testing.T, text, flag, value, warned string) {
	t.Helper()
	settings, err := Parse("-", text)
	got, keys, translation := "", "", Translate(settings)
	for _, f := range translation.Flags {
		if f.Name == flag {
			got = f.Value
		}
	}
	for _, l := range translation.Left {
		if l.Loss != Harmless {
			keys += l.Key
		}
	}
	if err != nil || got != value || keys != warned {
		t.Errorf("%q: %s is %q, with warnings of %q (error %v); want %q and %q", text, flag, got, keys, err, value, warned)
	}
}

func TestASloppyValueIsAcceptedOrNamed(t *testing.T) {
	const user = "default_user = u\ndefault_pass = True ; p\n"
	wantTranslation(t, user+"default_user_tags.administrator = True\ndefault_user_tags.a = TRUE ; b", "default-tags", "administrator,a", "")
	wantTranslation(t, user+"default_user_tags.administrator = yes", "default-tags", "-", "default_user_tags.administrator")
	wantTranslation(t, user, "admin-password", "True ; p", "")
	wantTranslation(t, "heartbeat = 30 ; seconds", "heartbeat", "30s", "")
	wantTranslation(t, "listeners.tcp.default = 5673 ; ours", "amqp", ":5673", "")
	wantTranslation(t, "heartbeat = 30 seconds", "heartbeat", "", "heartbeat")
	wantTranslation(t, "channel_max = many", "channel-max", "", "channel_max")
}

func TestTheConsoleDecidesTheLogAndAHugeLimitStopsNoStart(t *testing.T) {
	wantTranslation(t, "log.file.level = debug\nlog.default.level = info\nlog.console.level = error", "log-level", "error", "")
	wantTranslation(t, "log.file.level = debug", "log-level", "debug", "")
	wantTranslation(t, "log.file.formatter = json\nlog.console.formatter = plaintext", "log-format", "text", "")
	wantTranslation(t, "vm_memory_high_watermark.relative = 0.5\nvm_memory_high_watermark.absolute = 1GB", "memory-high-watermark", "1GB", "")
	wantTranslation(t, "connection_max = 1000000000", "max-connections", "", "connection_max")
}

func TestOnlySettingsWithoutEffectOnClientsAreHarmless(t *testing.T) {
	wantTranslation(t, "cluster_name = east", "cluster-name", "east", "")
	wantTranslation(t, "default_queue_type = quorum", "default-queue-type", "quorum", "")
	if value, why := queueType("Quorum"); value != "" || !strings.Contains(why, `"quorum" or "stream", in lower case`) {
		t.Errorf("Quorum gives %q with the reason %q, want no value and the right spelling", value, why)
	}
	wantTranslation(t, "default_queue_type = stream", "default-queue-type", "stream", "")
	wantTranslation(t, "default_queue_type = jms", "default-queue-type", "", "default_queue_type")
	wantTranslation(t, "hipe_compile = true\nnet_ticktime = 60\nraft.wal_max_entries = 1", "", "", "")
	wantTranslation(t, "listeners.tcp.1 = 5672\nlisteners.tcp.2 = 5673", "amqp", ":5672,:5673", "")
	wantTranslation(t, "prometheus.return_per_object_metrics = true", "prometheus-per-object", "true", "")
	wantTranslation(t, "message_interceptors.incoming.set_header_timestamp.overwrite = false", "stamp-time", "if-missing", "")
	wantTranslation(t, "message_interceptors.incoming.set_header_routing_node.overwrite = true", "stamp-broker", "always", "")
	for _, key := range []string{
		"default_limits.vhosts.1.max_queues", "default_policies.operator.a.expires", "cluster_queue_limit", "hartbeat",
		"management.http_log_dir", "prometheus.path",
	} {
		wantTranslation(t, key+" = 1", "", "", key)
	}
}
