package rabbitconf

import (
	"strings"
	"testing"
)

func TestTermsBecomeTheSettingsOfRabbitMQConf(t *testing.T) {
	const ldap = "rabbitmq_auth_backend_ldap"
	for _, c := range []struct{ application, term, want string }{
		{"rabbit", `tcp_listeners, []`, "listeners.tcp=none"},
		{"rabbit", `ssl_listeners, [1, {{10,0,0,1}, 2}]`, "listeners.ssl.1=1 listeners.ssl.2=10.0.0.1:2"},
		{"rabbitmq_stream", `ssl_listeners, [1]`, "stream.listeners.ssl.1=1"},
		{"rabbitmq_web_mqtt", `tcp_config, []`, "web_mqtt.tcp.listener=none"},
		{"rabbitmq_web_mqtt", `ssl_config, [{port, 1}]`, "web_mqtt.ssl.port=1"},
		{"rabbitmq_web_stomp", `cowboy_ws_opts, [{compress, true}]`, "web_stomp.ws_opts.compress=true"},
		{"rabbitmq_management", `tcp_config, []`, ""},
		{"rabbit", `loopback_users, []`, "loopback_users=none"},
		{"rabbit", `loopback_users, [a]`, "loopback_users.guest=false loopback_users.a=true"},
		{"rabbit", `loopback_users, [guest]`, "loopback_users.guest=true"},
		{"rabbit", `default_user_tags, []`, "default_user_tags.administrator=false"},
		{"rabbit", `default_permissions, [c, w, r]`, "default_permissions.configure=c default_permissions.write=w default_permissions.read=r"},
		{"rabbit", `default_permissions, [c]`, "default_permissions.1=c"},
		{"rabbitmq_stomp", `default_user, [{passcode, p}]`, "stomp.default_user= stomp.default_pass=p"},
		{"rabbitmq_stomp", `default_user, [{login, u}]`, "stomp.default_user=u"},
		{ldap, `vhost_access_query, {constant, true}`, "auth_ldap.queries.vhost_access={constant, true}"},
		{ldap, `other_bind, {u, p}`, "auth_ldap.other_bind.user_dn=u auth_ldap.other_bind.password=p"},
		{ldap, `dn_lookup_bind, {u, p}`, "auth_ldap.dn_lookup_bind.user_dn=u auth_ldap.dn_lookup_bind.password=p"},
		{"rabbitmq_auth_backend_oauth2", `key_config, [{signing_keys, #{k => {pem, <<"a\nb">>}}}]`, "auth_oauth2.key_config.signing_keys.k.pem=a\nb"},
		{ldap, `other_bind, anon`, "auth_ldap.other_bind=anon"},
		{"rabbitmq_auth_backend_cache", `cached_backend, {n, z}`, "auth_cache.cached_backend.authn=n auth_cache.cached_backend.authz=z"},
		{"rabbit", `cluster_nodes, {[r@a], disc}`, "cluster_formation.classic_config.nodes.1=r@a"},
		{"rabbit", `vm_memory_high_watermark, 0.5`, "vm_memory_high_watermark.relative=0.5"},
		{"rabbit", `disk_free_limit, 5`, "disk_free_limit.absolute=5"},
		{"rabbit", `disk_free_limit, {mem_relative, 2}`, "disk_free_limit.mem_relative=2"},
	} {
		var p parser
		p.parseTerms("advanced.config", "[{"+c.application+", [{"+c.term+"}]}].")
		var settings []string
		for _, s := range p.settings {
			settings = append(settings, s.Key+"="+s.Value)
		}
		if got := strings.Join(settings, " "); got != c.want {
			t.Errorf("{%s} of %s gives %q, want %q", c.term, c.application, got, c.want)
		}
	}
}

func TestANestedEncryptedPasswordIsReported(t *testing.T) {
	const (
		secret = `{encrypted, <<"x">>}`
		ldap   = `{rabbit, [{auth_backends, [rabbit_auth_backend_ldap]}]}, {rabbitmq_auth_backend_ldap, [{servers, ["h"]}, ` +
			`{vhost_access_query, {constant, true}}, `
	)
	for _, c := range []struct {
		terms, key string
		loss       Loss
	}{
		{`{rabbitmq_stomp, [{default_user, [{login, "u"}, {passcode, ` + secret + `}]}]}`, "stomp.default_pass", Notable},
		{ldap + `{other_bind, {"u", ` + secret + `}}]}`, "auth_ldap.other_bind.password", Risky},
		{ldap + `{dn_lookup_bind, {"u", ` + secret + `}}]}`, "auth_ldap.dn_lookup_bind.password", Risky},
	} {
		var p parser
		p.parseTerms("advanced.config", "["+c.terms+"].")
		left := Translate(p.settings).Left
		if len(left) != 1 || left[0].Key != c.key || left[0].Loss != c.loss || !strings.Contains(left[0].Why, "encrypted") {
			t.Errorf("%s: the messages are %+v, want only one that calls %s encrypted", c.terms, left, c.key)
		}
	}
}
