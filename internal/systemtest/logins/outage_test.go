package logins

import (
	"fmt"
	"net/url"
	"sync"
	"testing"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	tl "github.com/mirrormq/mirrormq/internal/testsupport/testlogin"
)

func TestLoginsWorkAtOnceAfterLDAPHasRestarted(t *testing.T) {
	systemtest.Suite(t)
	server := startSlapd(t)
	b := start(t, mirrorMQ(t), server.settings()+"auth_backends.1 = ldap\nauth_backends.2 = internal\nauth_cache.cache_ttl = 0\n"+
		"auth_ldap.queries.vhost_access = {constant, true}\n"+
		"auth_ldap.user_dn_pattern = cn=${username},dc=x\nauth_ldap.queries.tags = [{management, {in_group, \"cn=staff,dc=x\"}},"+
		"{administrator, {'not', {in_group, \"cn=misspelt,dc=x\"}}}, {monitoring, {'not', {exists, \"cn=misspelt,dc=x\"}}}]\n")
	expect := func(user, password, want string) {
		t.Helper()
		if got := whoIs(t, b, user, password); got != want {
			t.Errorf("%s with the password %q: got %s, want %s", user, password, got, want)
		}
	}
	expect("alice", "secret", "alice[management monitoring]")
	expect("alice", "", "401")
	expect("alice,dc=x", "secret", "401")
	server.Kill()
	expect("alice", "secret", "503")
	expect("guest", "guest", "guest[administrator]")
	server.start(t)
	expect("alice", "secret", "alice[management monitoring]")
}

func TestTenThousandClientsAskOnceForEachLogin(t *testing.T) {
	systemtest.Suite(t)
	const clients, logins = 10_000, 10
	service := tl.NewService(t, func(string, url.Values) string { return "allow" })
	b := start(t, mirrorMQ(t), lines(tl.With(service.Settings(), "auth_cache.cache_ttl", "600000")))
	var all sync.WaitGroup
	for i := range clients {
		all.Go(func() {
			conn, err := dial(b, fmt.Sprint("user", i%logins), "secret")
			for tries := 1; err != nil && tries < 10; tries++ { // The kernel's backlog is shorter than the crowd.
				conn, err = dial(b, fmt.Sprint("user", i%logins), "secret")
			}
			if err != nil {
				t.Errorf("got %v, want a connection", err)
				return
			}
			t.Cleanup(func() { conn.Close() })
		})
	}
	all.Wait()
	if service.Asked("user") != logins || service.Asked("vhost") != logins {
		t.Errorf("got %d requests for users and %d for vhosts, want %d each", service.Asked("user"), service.Asked("vhost"), logins)
	}
}
