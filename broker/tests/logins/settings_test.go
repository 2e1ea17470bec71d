package logins

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/login"
)

func TestAPasswordStaysOutOfURLsAndAServiceWithoutPOSTGetsItsSettingNamed(t *testing.T) {
	t.Parallel()
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery != "" || r.PostFormValue("password") == "" {
			t.Errorf("got %s %s, want the password in a form", r.Method, r.URL)
		}
		w.WriteHeader(http.StatusMethodNotAllowed)
	}))
	t.Cleanup(service.Close)
	b, _ := bt.StartBroker(t, with(map[string]string{"auth_backends.1": "internal", "auth_backends.2": "http", "auth_http.user_path": service.URL}))
	bt.ExpectAnswer(t, b, bt.Guest, "POST", "login-test", `{"username":"shop","password":"secret"}`, 200, "auth_http.http_method = get")
}

func TestLDAPGivesNoRightsWithoutAQuery(t *testing.T) {
	const line = "auth_ldap.queries.vhost_access = {constant, true}"
	for text, starts := range map[string]bool{
		"auth_backends.1 = ldap": false,
		"auth_backends.1.authn = internal; auth_backends.1.authz = ldap":                    false,
		"auth_backends.1 = cache; auth_cache.cached_backend = ldap":                         false,
		"auth_backends.1 = ldap; auth_ldap.queries.tags = [{management, {constant, true}}]": false,
		"auth_backends.1 = ldap; " + line:                                                   true,
		`auth_backends.1 = ldap; auth_ldap.queries.resource_access = {exists, "dc=x"}`:      true,
		"auth_backends.1.authn = ldap; auth_backends.1.authz = internal":                    true,
	} {
		settings := map[string]string{"auth_ldap.servers.1": "127.0.0.1"}
		for setting := range strings.SplitSeq(text, "; ") {
			key, value, _ := strings.Cut(setting, " = ")
			settings[key] = value
		}
		if err := login.Check(settings, false); starts != (err == nil) || (err != nil && !strings.Contains(err.Error(), line)) {
			t.Errorf("%s: got %v; want a start: %t, or else the line to add", text, err, starts)
		}
	}
}
