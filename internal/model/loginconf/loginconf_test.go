package loginconf

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/base/setting"
)

// parse takes settings in the form "key=value; key=value".
func parse(text string) (Config, []setting.Note) {
	settings := map[string]string{}
	for setting := range strings.SplitSeq(text, "; ") {
		key, value, _ := strings.Cut(setting, "=")
		settings[key] = value
	}
	return Parse(settings)
}

const (
	withLDAP  = "auth_backends.1=ldap; auth_ldap.servers.1=h; auth_ldap.queries.resource_access={constant, true}; "
	withOAuth = "auth_backends.1=oauth2; auth_oauth2.resource_server_id=r; auth_oauth2.issuer=https://h; "
)

func TestTheChainFollowsTheNumbers(t *testing.T) {
	for text, want := range map[string]string{
		"auth_mechanisms.1=PLAIN": "[internal]",
		"auth_backends.10=http; auth_backends.9=rabbit_auth_backend_internal":                                   "[internal http]",
		"auth_backends.1.authn=http; auth_backends.1.authz=internal":                                            "[http+internal]",
		"auth_backends.1.1=internal; auth_backends.1.2=http":                                                    "[internal+http]",
		"auth_backends.1=cache; auth_cache.cached_backend=http":                                                 "[http]",
		"auth_backends.1=cache; auth_cache.cached_backend.authn=http; auth_cache.cached_backend.authz=internal": "[http+internal]",
	} {
		if c, problems := parse(text); fmt.Sprint(c.Chain) != want || problems != nil {
			t.Errorf("%s: got %v and %v, want %s", text, c.Chain, problems, want)
		}
	}
}

func TestASettingThatCannotBeAppliedIsNamed(t *testing.T) {
	for text, want := range map[string]string{
		"auth_backends.1=kerberos":                                          "auth_backends.1",
		"auth_backends.1.authn=ldap; auth_backends.1.authz=internal":        "auth_ldap.servers.1",
		"auth_backends.1=cache; auth_cache.cached_backend=cache":            "auth_cache.cached_backend",
		"auth_mechanisms.1=GSSAPI":                                          "auth_mechanisms.1",
		"management.disable_basic_auth=true":                                "management.disable_basic_auth",
		"ssl_cert_login_from=cn":                                            "ssl_cert_login_from",
		withLDAP + "auth_ldap.use_ssl=yes":                                  "auth_ldap.use_ssl",
		withLDAP + "auth_ldap.use_sll=true":                                 "auth_ldap.use_sll",
		withLDAP + "auth_ldap.ssl_options.crl_check=true":                   "auth_ldap.ssl_options.crl_check",
		withLDAP + "auth_ldap.other_bind.user_dn=cn=a":                      "auth_ldap.other_bind.user_dn",
		withLDAP + "auth_ldap.queries.vhost_access=":                        "auth_ldap.queries.vhost_access",
		withLDAP + "auth_ldap.queries.vhost_access={constant, yes}":         "auth_ldap.queries.vhost_access",
		withLDAP + "auth_ldap.queries.vhost_access={'not', {in_group}}":     "auth_ldap.queries.vhost_access",
		withLDAP + "auth_ldap.queries.tags=[{administrator, true}]":         "auth_ldap.queries.tags",
		withLDAP + `auth_ldap.queries.vhost_access={exists, "ou=${vhots}"}`: "auth_ldap.queries.vhost_access",
		withOAuth + "auth_oauth2.jwks_uri=http://example.com/keys":          "auth_oauth2.jwks_uri",
		withOAuth + "auth_oauth2.algorithms.1=none":                         "auth_oauth2.algorithms.1",
		withOAuth + "auth_oauth2.resource_servers.1.id=other":               "auth_oauth2.resource_servers.1.id",
		withOAuth + "auth_backends.2.authz=oauth2":                          "auth_backends.2.authz",
		withLDAP + "auth_ldap.log=network":                                  "harmless auth_ldap.log",
		"auth_ldap.servers.1=h":                                             "harmless auth_ldap.servers.1",
		"auth_mechanisms.1=PLAIN; auth_mechanisms.2=RABBIT-CR":              "harmless auth_mechanisms.2",
	} {
		_, problems := parse(text)
		if key, harmless := strings.CutPrefix(want, "harmless "); len(problems) != 1 || problems[0].Key != key || (problems[0].Kind == setting.Needless) != harmless {
			t.Errorf("%s: got %v, want one problem: %s", text, problems, want)
		}
	}
}

func TestCommonSettingsApplyAndSayWhatDiffers(t *testing.T) {
	const named = "auth_backends.1=oauth2; auth_oauth2.resource_server_id=r; auth_oauth2.default_oauth_provider=p; "
	for _, c := range []struct {
		text  string
		notes int
	}{
		{withLDAP + `auth_ldap.queries.vhost_access={in_group_nested, "cn=${client_id}", "member", one_level}`, 0},
		{withLDAP + `auth_ldap.queries.vhost_access={exists, "cn=${variable_map.other}"}`, 1},
		{withLDAP + "auth_ldap.anon_auth=true", 1},
		{withLDAP + "auth_ldap.ssl_options.versions.1=tlsv1.1", 1},
		{withLDAP + "auth_ldap.ssl_options.depth=2; auth_ldap.ssl_options.hostname_verification=wildcard", 0},
		{withOAuth + "auth_oauth2.resource_server_type=rabbitmq", 1},
		{named + "auth_oauth2.oauth_providers.p.issuer=https://h; auth_oauth2.oauth_providers.p.https.cacertfile=ca", 0},
		{"auth_backends.1.1=http; auth_backends.1.2.1=internal", 0},
	} {
		if config, problems := parse(c.text); problems != nil || len(config.Notes) != c.notes {
			t.Errorf("%s: got the problems %v and the notes %v, want only %d notes", c.text, problems, config.Notes, c.notes)
		}
	}
}

func TestAnInfiniteTimeoutIsLongButSkipsADeadHostQuickly(t *testing.T) {
	c, _ := parse(withLDAP + "auth_ldap.timeout=infinity")
	if d := c.Directory; d.Timeout != time.Minute || d.DialTimeout != 2*time.Second || len(c.Notes) != 1 {
		t.Errorf("got %v, %v to connect, and the notes %v; want a minute, 2s and one note", d.Timeout, d.DialTimeout, c.Notes)
	}
}

func TestAliasesHaveThreeForms(t *testing.T) {
	const p = "auth_oauth2.scope_aliases."
	c, problems := parse(withOAuth + p + "admin=a b; " + p + "1.alias=api://x.y; " + p + "1.scope=c; " + p + "dev.ops.1=d; " + p + "dev.ops.2=e")
	if got, want := fmt.Sprint(c.Tokens.Aliases), "map[admin:[a b] api://x.y:[c] dev.ops:[d e]]"; got != want || problems != nil {
		t.Errorf("got %s and %v, want %s", got, problems, want)
	}
}

func FuzzAnAcceptedQueryIsComplete(f *testing.F) {
	f.Add(`{for, [{permission, read, {'or', [{in_group_nested, "a"}, {match, {attribute, "a", "b"}, "c"}]}}]}`)
	f.Fuzz(func(t *testing.T, text string) {
		c, problems := Parse(map[string]string{"auth_backends.1": "ldap", "auth_ldap.servers.1": "h", "auth_ldap.queries.vhost_access": text})
		if problems == nil && forms[c.Directory.Vhost.Kind] == "" {
			t.Errorf("got the kind %q, want a known one", c.Directory.Vhost.Kind)
		} else if problems == nil {
			c.Directory.Vhost.NeedsDirectory() // It visits every part.
		}
	})
}

func TestHostnameVerificationPointsToSNI(t *testing.T) {
	_, problems := parse(withOAuth + "auth_oauth2.https.hostname_verification=none")
	if len(problems) != 1 || problems[0].Kind != setting.Needless || !strings.HasSuffix(problems[0].Why, " auth_oauth2.https.sni") {
		t.Errorf("got %v, want one warning that names auth_oauth2.https.sni", problems)
	}
}

func TestAProblemOfThePagesSignInClosesOnlyThatWay(t *testing.T) {
	for key, value := range map[string]string{"client_id": "", "provider_url": "http://other", "initiated_logon_type": "idp_initiated"} {
		settings := map[string]string{
			"auth_backends.1": "oauth2", "auth_oauth2.resource_server_id": "r", "auth_oauth2.issuer": "https://h",
			"management.oauth_enabled": "true", "management.oauth_client_id": "c",
		}
		settings["management.oauth_"+key] = value
		c, problems := Parse(settings)
		if len(problems) > 0 || len(c.Notes) != 1 || c.Tokens.Page != nil || !c.Tokens.HidesForm {
			t.Errorf("%s: got %v, the notes %v and %+v; want one note, no sign-in and no form", key, problems, c.Notes, c.Tokens)
		}
	}
}
