package rabbitconf

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/rabbitkeys"
)

// inUse has the settings that turn on the feature of the keys with a certain prefix. The first match wins.
var inUse = []struct{ prefix, settings string }{
	{"ssl_options.crl_sources.", verified + "ssl_options.crl_check = peer\nssl_options.crl_sources.1 = dir\nssl_options.crl_sources.1.path = /d"},
	{"ssl_options.", verified},
	{"management.ssl.", secure("management.ssl.") + "management.ssl.port = 2"},
	{olderManagementTLS, secure(olderManagementTLS) + "management.listener.ssl = true"},
	{"prometheus.ssl.", secure("prometheus.ssl.")},
	{"web_mqtt.ssl.", secure("web_mqtt.ssl.") + "web_mqtt.ssl.port = 2"},
	{"web_stomp.ssl.", secure("web_stomp.ssl.") + "web_stomp.ssl.port = 2"},
	{"mqtt.", "mqtt.listeners.tcp.1 = 2"},
	{"auth_backends.", "auth_backends.1.authn = http"},
	{"auth_cache.", "auth_backends.1 = cache\nauth_cache.cached_backend = http"},
	{"auth_http.", "auth_backends.1 = http"},
	{"auth_ldap.", "auth_backends.1.authn = ldap\nauth_backends.1.authz = internal\nauth_ldap.servers.1 = h\nauth_ldap.dn_lookup_base = b\n" +
		"auth_ldap.other_bind.user_dn = u\nauth_ldap.other_bind.password = p\n" +
		"auth_ldap.dn_lookup_bind.user_dn = u\nauth_ldap.dn_lookup_bind.password = p"},
	{"auth_oauth2.oauth_providers.", tokens + "auth_oauth2.default_oauth_provider = 1\nauth_oauth2.oauth_providers.1.issuer = https://p"},
	{"auth_oauth2.", tokens + "auth_oauth2.issuer = https://i\nauth_oauth2.oauth_providers.1.issuer = https://p"},
	{"management.oauth_", tokens + "auth_oauth2.issuer = https://i\nmanagement.oauth_enabled = true\nmanagement.oauth_client_id = c"},
	{"management.disable_basic_auth", tokens + "auth_oauth2.issuer = https://i"},
	{"management.cors.", "management.cors.allow_origins.2 = https://b"},
	{"default_", "default_user = u\ndefault_pass = p"},
	{"definitions.https.", "definitions.import_backend = https"},
	{"credential_validator.", "credential_validator.validation_backend = b"},
}

const tokens = "auth_backends.1 = oauth2\nauth_oauth2.resource_server_id = r\n"

func secure(prefix string) string {
	return prefix + "certfile = /c\n" + prefix + "cacertfile = /ca\n" + prefix + "verify = verify_peer\n"
}

// sampleValues has a valid value, other than the default, for each key that has its effect.
var sampleValues = strings.Fields(`1 true false none /x https://h 10.0.0.1 verify_none tlsv1.3 http quorum debug json binary post
	ECDHE-RSA-AES128-GCM-SHA256 pause_minority PLAIN common_name dns anon internal wildcard RS256 sp_initiated {constant,true} []`)

// outcome describes the translation of one setting, in a file that uses the setting's feature.
type outcome struct {
	changesFlags, isNamed, isRefused bool
	loss                             Loss
}

func outcomeOf(t *testing.T, key, value string) (o outcome) {
	t.Helper()
	text := ""
	for _, feature := range inUse {
		if text == "" && strings.HasPrefix(key, feature.prefix) {
			text = feature.settings
		}
	}
	translate := func(text string) (flags []string, left []Left) {
		settings, err := Parse("-", text)
		if err != nil {
			t.Fatal(err)
		}
		translation := Translate(settings)
		for _, f := range translation.Flags {
			flags = append(flags, f.Name+"="+f.Value)
		}
		slices.Sort(flags)
		return flags, translation.Left
	}
	without, _ := translate(text)
	with, left := translate(text + "\n" + key + " = " + value)
	o.changesFlags = !slices.Equal(with, without)
	for _, l := range left {
		if l.Key == key {
			o.isNamed, o.loss = true, max(o.loss, l.Loss)
		}
		o.isRefused = o.isRefused || (l.Key == key && l.Loss == Risky) || strings.Contains(l.Why, "stays closed, because "+key)
	}
	return o
}

func TestEachKeyIsTreatedAsTheTableSays(t *testing.T) {
	// The test of installations covers these keys, because a file alone starts no cluster.
	ofClusters := []string{discoveryBackend, discoverySize, discoverySuffix, discoveryDomain, distributionHost, distributionPort, "cluster_formation.k8s.ordinal_start"}
	for _, row := range rabbitkeys.Rows() {
		for _, k := range row.Keys {
			key := strings.ReplaceAll(k.Name, "*", "1")
			if k.Name == "loopback_users.*" {
				key = "loopback_users.guest"
			}
			if problem := checkKey(t, row, key); problem != "" && !slices.Contains(ofClusters, key) {
				t.Errorf("%s: %s", key, problem)
			}
		}
	}
}

// checkKey returns how the translation of a key differs from its row, or "".
func checkKey(t *testing.T, row *rabbitkeys.Row, key string) string {
	if row.Verdict == rabbitkeys.Applied {
		for _, value := range sampleValues {
			if o := outcomeOf(t, key, value); o.changesFlags && !o.isRefused && (o.loss == Harmless || strings.HasSuffix(key, "proxy_protocol")) {
				return ""
			}
		}
		return "no value has an effect"
	}
	for _, value := range row.SameValues() {
		if o := outcomeOf(t, key, value); o.loss != Harmless {
			return "the value " + value + " is reported, want it accepted"
		}
	}
	o := outcomeOf(t, key, "7")
	isLoggedByBroker := key == "auth_oauth2.resource_server_type"
	if o.isRefused != row.IsWeakening() || o.isNamed == isLoggedByBroker || (row.Verdict == rabbitkeys.Needless && (o.loss != Harmless || o.changesFlags)) {
		return fmt.Sprintf("got %+v, want the verdict %d, and a refusal: %t", o, row.Verdict, row.IsWeakening())
	}
	return ""
}

func TestOnlySettingsThatRabbitMQWouldObeyStopTheStart(t *testing.T) {
	const https = "definitions.https.url = https://h\n"
	for name, c := range map[string]struct {
		files files
		stops bool
	}{
		"a user's name as its value":   {files{conf: "loopback_users.admin = admin"}, false},
		"a local user":                 {files{conf: "loopback_users.admin = true"}, true},
		"a local user, lifted":         {files{conf: "loopback_users.admin = true\nloopback_users = none"}, false},
		"a length without a validator": {files{conf: "credential_validator.min_length = 9"}, false},
		"a URL without its backend":    {files{conf: https}, false},
		"a URL":                        {files{conf: https + "definitions.import_backend = https"}, true},
		"a URL in terms":               {files{terms: `[{rabbit, [{definitions, [{import_backend, rabbit_definitions_import_https}, {url, "u"}]}]}].`}, true},
		"a store without its plugin":   {files{conf: "trust_store.directory = /d"}, false},
		"a store":                      {files{conf: "trust_store.directory = /d", "enabled_plugins": "[rabbitmq_trust_store]."}, true},
		"a known key with such a word": {files{conf: "credentials_obfuscation.enabled = true"}, false},
		"an unknown key":               {files{conf: "some_plugin.size = 1"}, false},
		"an unknown key for security":  {files{conf: "some_plugin.allowed_origins.1 = o"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			if got := describe(t, c.files); strings.Contains(got, "risky") != c.stops {
				t.Errorf("want a refusal: %t, got:\n%s", c.stops, got)
			}
		})
	}
}

func TestAllowedOriginsApplyOrCloseTheirListener(t *testing.T) {
	const list, cors = "web_stomp.allow_origins.1 = https://a", corsOrigins + ".1 = https://a\n"
	for name, c := range map[string]struct {
		files files
		want  string
	}{
		"list":             {files{conf: list}, `--web-stomp=|{"web_stomp.allow_origins.1":"https://a"}|!notable`},
		"terms":            {files{terms: `[{rabbitmq_web_mqtt, [{allow_origins, ["https://a"]}]}].`}, `--web-mqtt=|{"web_mqtt.allow_origins.1":"https://a"}`},
		"no list":          {files{conf: "web_stomp.allow_origins = https://a"}, "!--web-stomp|--stomp=|--web-mqtt="},
		"misspelt":         {files{conf: "web_mqtt.allowed_origins.1 = https://a"}, "!--web-mqtt|--mqtt=|--web-stomp="},
		"replaced":         {files{conf: list, "--protocols": "{mqtt.vhost: v}"}, "!--web-stomp|--web-mqtt="},
		"a path":           {files{conf: list + "/shop"}, "!--web-stomp|--web-mqtt=|without a path"},
		"turned off":       {files{conf: list, "--protocols": "{mqtt.vhost: v}", "--web-stomp": "-"}, "!--web-stomp"},
		"another is given": {files{conf: list + "/shop", "--stomp": ":1", "--web-mqtt": ":2"}, "!--web-stomp"},
		"repeated":         {files{conf: list, "--protocols": "{web_stomp.allow_origins.a: o}"}, "--web-stomp="},
		"cors":             {files{conf: cors + corsOrigins + ".2 = *\nmanagement.cors.max_age = 0"}, "--cors-origins=https://a,*\n|--cors-max-age=0s|!notable"},
		"cors in terms":    {files{terms: `[{rabbitmq_management, [{cors_allow_origins, ["https://a"]}, {cors_max_age, 5}]}].`}, "--cors-origins=https://a\n|--cors-max-age=5s"},
		"cors is off":      {files{conf: cors + corsOrigins + " = none"}, "!--cors-origins|!notable"},
		"sloppy cors":      {files{conf: cors + corsOrigins + ".2 = b.example\nmanagement.cors.max_age = long"}, "--cors-origins=https://a\n|!--cors-max-age|no browser sends"},
	} {
		c.files["enabled_plugins"] = "[rabbitmq_web_stomp, rabbitmq_web_mqtt, rabbitmq_management]."
		t.Run(name, func(t *testing.T) { expectProtocols(t, c.files, c.want) })
	}
}

func TestAFlagOpensNoListenerWithoutItsSettingsForSecurity(t *testing.T) {
	const list = "web_stomp.allow_origins.1 = https://a"
	for name, c := range map[string]struct {
		files files
		flag  string
	}{
		"replaced":         {files{conf: list, "--protocols": "{mqtt.vhost: v}"}, "--web-stomp"},
		"no list":          {files{conf: "web_amqp.allow_origins = https://a"}, "--web-amqps"},
		"misspelt":         {files{conf: "web_mqtt.allowed_origins.1 = https://a"}, "--web-mqtt"},
		"a wrong value":    {files{conf: "mqtt.allow_anonymous = no"}, "--mqtt"},
		"carried protocol": {files{conf: "mqtt.allow_anonymous = no"}, "--web-mqtt"},
	} {
		t.Run(name, func(t *testing.T) {
			c.files[c.flag] = ":1"
			got := describe(t, c.files)
			if !strings.Contains(got, "risky") || !strings.Contains(got, c.flag+" would open its listener") {
				t.Errorf("want a refusal that names %s, got:\n%s", c.flag, got)
			}
		})
	}
}
