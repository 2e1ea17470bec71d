package login

import (
	"net/url"
	"strings"
	"testing"

	"github.com/go-ldap/ldap/v3"

	"github.com/mirrormq/mirrormq/internal/model/loginconf"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	tl "github.com/mirrormq/mirrormq/internal/testsupport/testlogin"
)

// The suite "logins" tests the queries that need a server.

func TestNamesWithLDAPsSpecialCharactersStayText(t *testing.T) {
	for _, c := range []struct{ user, pattern, want string }{
		{"a,ou=admins", "cn=${username},dc=x", `cn=a\,ou=admins,dc=x`},
		{"${user_dn}", "cn=${username},${user_dn}", "cn=${user_dn},cn=b"},
		{`SALES\a+b`, "cn=${ad_user},ou=${ad_domain}", `cn=a\+b,ou=SALES`},
		{`SALES\a`, "${username}", `SALES\a`},
	} {
		v := variablesOf(c.user)
		v["user_dn"] = "cn=b"
		if v.dn(c.pattern) != c.want {
			t.Errorf("%s in %s: got %s, want %s", c.user, c.pattern, v.dn(c.pattern), c.want)
		}
	}
	if got, want := equality("uid", "*)(uid=*"), `(uid=\2a\29\28uid=\2a)`; got != want {
		t.Errorf("got the filter %s, want %s", got, want)
	}
}

func TestGuestStaysOnLoopbackInEverySpellingThatLDAPTakes(t *testing.T) {
	for _, name := range []string{"GUEST", "guest "} {
		id := &Identity{Name: name, claims: claims{Step: loginconf.Step{Authn: loginconf.LDAP}}}
		testsupport.ExpectError(t, name, new(Checker).admit(id, from("192.0.2.1")), errLoopback)
	}
}

func TestQueriesFailClosed(t *testing.T) {
	const own = `{match, "${name}", "^${username}-"}`
	for _, c := range []struct {
		query, user string
		want        string
	}{
		{own, "a", "accepted"},
		{`{'not', {equals, "${client_id}", "x"}}`, "a", "refused"},
		{`{'not', {match, "${name}", "${variable_map.clientid}"}}`, "a", "refused"},
		{`{'not', {exists, "ou=${ad_domain}"}}`, "a", "refused"},
		{`{for, [{permision, read, {constant, false}}, {resource, queue, {constant, true}}]}`, "a", "refused"},
		{own, "b", "refused"},
		{own, ".*", "refused"},
		{`{'and', [{equals, "${permission}", "read"}, {'not', {equals, {string, "${vhost}"}, "other"}}]}`, "a", "accepted"},
		{`{for, [{resource, exchange, {constant, false}}, {name, <<"a-q">>, {constant, true}}]}`, "a", "accepted"},
		{`{'not', {for, [{resource, exchange, {constant, false}}]}}`, "a", "refused"},
		{`{'or', [{for, []}, {constant, true}]}`, "a", "accepted"},
		{`{'not', {'or', [{for, []}, {constant, false}]}}`, "a", "refused"},
		{`{'and', [{for, []}, {constant, true}]}`, "a", "refused"},
		{`{'or', [{constant, true}, {exists, "dc=x"}]}`, "a", "accepted"},
		{`{'not', {in_group, "cn=banned"}}`, "a", "unavailable"},
	} {
		checker, _ := checkerWith(t, map[string]string{
			"auth_backends.1": "ldap", "auth_ldap.servers.1": "127.0.0.1", "auth_ldap.port": "1", "auth_ldap.queries.resource_access": c.query,
		})
		q := Question{Vhost: "/", Action: users.Read, Kind: topology.QueueKind, Name: "a-q"}
		if err := checker.backend("ldap").may(t.Context(), &Identity{Name: c.user}, q); answerOf(err) != c.want {
			t.Errorf("%s for %s: got %v, want %s", c.query, c.user, err, c.want)
		}
	}
}

func TestQueriesKnowTheIdOfAnMQTTClient(t *testing.T) {
	checker, _ := checkerWith(t, map[string]string{
		"auth_backends.1": "ldap", "auth_ldap.servers.1": "127.0.0.1", "auth_ldap.port": "1",
		"auth_ldap.queries.vhost_access": `{equals, "${client_id}", "good"}`,
		"auth_ldap.queries.topic_access": `{'not', {equals, "${routing_key}", "${variable_map.vhost}.${variable_map.username}.${variable_map.client_id}"}}`,
	})
	for client, want := range map[string]string{"good": "accepted", "bad": "refused", "": "refused"} {
		for _, q := range []Question{{Vhost: "v"}, {Vhost: "v", Kind: topology.ExchangeKind, Topic: true, Key: "v.a.bad"}} {
			if err := checker.backend("ldap").may(t.Context(), &Identity{Name: "a", client: client}, q); answerOf(err) != want {
				t.Errorf("the client %q asks for %+v: got %v, want %s", client, q, err, want)
			}
		}
	}
}

func TestOnlySomeResultsAreOutages(t *testing.T) {
	for code, want := range map[uint16]bool{
		ldap.LDAPResultReferral: true, ldap.LDAPResultSizeLimitExceeded: true, ldap.LDAPResultInsufficientAccessRights: true,
		ldap.LDAPResultBusy: false, ldap.LDAPResultUnavailable: false, ldap.ErrorNetwork: false,
	} {
		if got := isAnswer(ldap.NewError(code, errDenied)); got != want {
			t.Errorf("the result %d is an answer: got %t, want %t", code, got, want)
		}
	}
}

func TestOnlyAnAccountThatFindsEntriesCanTellThatAUserIsGone(t *testing.T) {
	account := &loginconf.Account{DN: "cn=reader", Password: "secret"}
	for _, c := range []struct {
		loginconf.Directory
		want bool
	}{
		{loginconf.Directory{UserDN: "cn=${username}", OthersAs: account}, true},
		{loginconf.Directory{UserDN: "${username}", LookupAttribute: "uid", LookupAs: account}, true},
		{loginconf.Directory{UserDN: "${username}@example.com", OthersAs: account}, false},
		{loginconf.Directory{UserDN: "cn=${username}", OthersAs: new(loginconf.Account)}, false},
		{loginconf.Directory{UserDN: "cn=${username}"}, false},
	} {
		if got := canFindUsers(&c.Directory); got != c.want {
			t.Errorf("%+v: got %t, want %t", c.Directory, got, c.want)
		}
	}
}

func TestAFailedQueryIsLoggedOnceAndADenialIsNot(t *testing.T) {
	ldap := func(query string) map[string]string { // Both queries end before they need the server.
		return map[string]string{"auth_backends.1": "ldap", "auth_ldap.servers.1": "127.0.0.1", "auth_ldap.port": "1", "auth_ldap.queries.vhost_access": query}
	}
	for _, c := range []struct {
		name     string
		settings map[string]string
		want     int
	}{
		{"a query without a case", ldap(`{for, [{vhost, <<"other">>, {exists, "dc=x"}}]}`), 1},
		{"a query that is false", ldap(`{'and', [{constant, false}, {exists, "dc=x"}]}`), 0},
		{"a service that denies", tl.NewService(t, func(string, url.Values) string { return "deny" }).Settings(), 0},
		{"a service that fails", tl.NewService(t, func(string, url.Values) string { return "" }).Settings(), 0},
	} {
		checker, lines := checkerWith(t, c.settings)
		for _, vhost := range []string{"a", "b"} {
			if checker.backend(c.settings["auth_backends.1"]).may(t.Context(), &Identity{Name: "alice"}, Question{Vhost: vhost}) == nil {
				t.Errorf("%s: got the vhost %s, want an error", c.name, vhost)
			}
		}
		if got := strings.Count(lines.String(), "because its query failed"); got != c.want {
			t.Errorf("%s: got the log %s, want %d lines about a failed query", c.name, lines, c.want)
		}
	}
}
