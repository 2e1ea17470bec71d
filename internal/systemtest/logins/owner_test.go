package logins

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/go-ldap/ldap/v3"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestTheLinkOfADeletedLDAPUserDoesNotStartAgain(t *testing.T) {
	systemtest.Suite(t)
	server := startSlapd(t)
	b := start(t, mirrorMQ(t), server.settings()+"auth_backends.1 = ldap\nauth_backends.2 = internal\nauth_cache.cache_ttl = 0\n"+
		"auth_ldap.user_dn_pattern = cn=${username},dc=x\nauth_ldap.queries.tags = [{policymaker, {constant, true}}]\n"+
		"auth_ldap.other_bind.user_dn = cn=reader,dc=x\nauth_ldap.other_bind.password = secret\n"+
		"auth_ldap.queries.vhost_access = {in_group, \"cn=staff,dc=x\"}\n")
	await := func(user, password, method, path, body, want string) {
		t.Helper()
		wait.Until(t, method+" "+path+" to answer "+want, func() error {
			r, err := http.NewRequestWithContext(t.Context(), method, b.HTTPURL()+"/api/"+path, strings.NewReader(body))
			must(t, err)
			r.SetBasicAuth(user, password)
			answer, err := http.DefaultClient.Do(r)
			must(t, err)
			defer answer.Body.Close()
			if text, _ := io.ReadAll(answer.Body); !strings.Contains(answer.Status+string(text), want) {
				return fmt.Errorf("got %s %s", answer.Status, text)
			}
			return nil
		})
	}
	const shovel = `{"value":{"src-uri":"amqp://","src-queue":"a","dest-uri":"amqp://","dest-queue":"b"}}`
	await("alice", "secret", "PUT", "parameters/shovel/%2f/s", shovel, "201 Created")
	await("guest", "guest", "GET", "links", "", `"state":"running"`)

	directory, err := ldap.DialURL(fmt.Sprintf("ldap://127.0.0.1:%d", server.port))
	must(t, err)
	defer directory.Close()
	must(t, directory.Bind("cn=reader,dc=x", "secret"))
	must(t, directory.Del(ldap.NewDelRequest("cn=alice,dc=x", nil))) // The group keeps its member.
	await("guest", "guest", "POST", "links/%2f/shovel/s/restart", "", "204 No Content")
	await("guest", "guest", "GET", "links", "", "user 'alice': the directory has no such user")
}
