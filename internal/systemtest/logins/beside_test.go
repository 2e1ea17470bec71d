package logins

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
	tl "github.com/mirrormq/mirrormq/internal/testsupport/testlogin"
)

// rightsOf lists what a connection may do: the queues that it may declare, and the keys that it may publish with.
func rightsOf(t *testing.T, c *amqp091.Connection, err error) string {
	if e, is := errors.AsType[*amqp091.Error](err); is && e.Code == amqp091.NotAllowed {
		return "no vhost"
	} else if err != nil {
		return "no login"
	}
	defer c.Close()
	var rights []string
	try := func(name string, f func(*amqp091.Channel) bool) {
		ch, err := c.Channel()
		must(t, err)
		if f(ch) {
			rights = append(rights, name)
		}
	}
	for _, name := range []string{"shop-1", "alice-queue"} {
		try(name, func(ch *amqp091.Channel) bool {
			_, err := ch.QueueDeclare(name, true, false, false, false, nil)
			return err == nil
		})
	}
	for _, key := range []string{"shop.a", "alice.a"} {
		try(key, func(ch *amqp091.Channel) bool {
			must(t, ch.Confirm(false))
			confirmation, err := ch.PublishWithDeferredConfirm("amq.topic", key, false, false, amqp091.Publishing{})
			return err == nil && confirmation.Wait()
		})
	}
	return strings.Join(rights, " ")
}

// whoIs returns the name and the tags that the HTTP API gives a user.
func whoIs(t *testing.T, b *launch.Broker, user, password string) string {
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, b.HTTPURL()+"/api/whoami", nil)
	must(t, err)
	r.SetBasicAuth(user, password)
	if user == "" {
		r.Header.Set("Authorization", "Bearer "+password)
	}
	answer, err := http.DefaultClient.Do(r)
	must(t, err)
	defer answer.Body.Close()
	var who struct {
		Name string
		Tags []string
	}
	if answer.StatusCode != http.StatusOK || json.NewDecoder(answer.Body).Decode(&who) != nil {
		return fmt.Sprint(answer.StatusCode)
	}
	slices.Sort(who.Tags)
	return fmt.Sprint(who.Name, who.Tags)
}

func TestBothBrokersGiveTheSameUsersTheSameRights(t *testing.T) {
	systemtest.Suite(t)
	rabbit := peer.RabbitMQ(t)
	if peer.Major() != "4" {
		testsupport.Impossible(t, "only RabbitMQ 4 takes LDAP's queries in rabbitmq.conf")
	}
	issuer, ca, secure := tl.NewIssuer(t, "k"), testcert.NewAuthority(t), fmt.Sprintf("127.0.0.1:%d", freePort(t))
	own := ca.Issue("broker")
	settings := startSlapd(t).settings() + lines(tl.With(tl.NewService(t, tl.Shop).Settings(),
		"auth_backends.1", "internal", "auth_backends.2", "oauth2", "auth_backends.3", "http", "auth_backends.4", "ldap",
		"auth_oauth2.resource_server_id", "rabbitmq", "auth_oauth2.signing_keys.k", issuer.KeyFile,
		"auth_oauth2.additional_scopes_key", "realm.roles", "auth_oauth2.scope_aliases.ops", "rabbitmq.tag:monitoring rabbitmq.configure:*/*",
		"auth_ldap.user_dn_pattern", "${username}@x", "auth_ldap.dn_lookup_attribute", "mail", "auth_ldap.dn_lookup_base", "dc=x",
		"auth_ldap.dn_lookup_bind.user_dn", "cn=reader,dc=x", "auth_ldap.dn_lookup_bind.password", "secret",
		"auth_ldap.other_bind.user_dn", "cn=reader,dc=x", "auth_ldap.other_bind.password", "secret",
		"auth_ldap.queries.vhost_access", `{in_group_nested, "cn=everyone,dc=x", "member"}.`,
		"auth_ldap.queries.resource_access", `{for, [{resource, exchange, {exists, "dc=x"}}, {resource, queue, {equals, {attribute, "${user_dn}", "description"}, "${name}"}}]}.`,
		"auth_ldap.queries.topic_access", `{match, "${routing_key}", "^${username}"}.`,
		"auth_ldap.queries.tags", `[{administrator, {in_group, "cn=admins,dc=x"}}, {management, {constant, true}}].`,
		"auth_mechanisms.1", "PLAIN", "auth_mechanisms.2", "EXTERNAL", "ssl_cert_login_from", "common_name", "listeners.ssl.1", secure,
		"ssl_options.certfile", own.CertFile, "ssl_options.keyfile", own.KeyFile, "ssl_options.cacertfile", ca.CAFile,
		"ssl_options.verify", "verify_peer", "ssl_options.fail_if_no_peer_cert", "false"))
	const alice, shop, nobody = "alice-queue alice.a", "shop-1 shop.a", "no login; 401"
	for _, program := range []launch.Program{mirrorMQ(t), rabbit} {
		t.Run(program.Name(), func(t *testing.T) {
			b := start(t, program, settings)
			for _, c := range []struct{ user, password, want string }{
				{"guest", "guest", "shop-1 alice-queue shop.a alice.a; guest[administrator]"},
				{"alice", "secret", alice + "; alice[administrator management]"},
				{"bob", "secret", "no vhost; bob[management]"},
				{"alice", "wrong", nobody},
				{"alice", "", nobody},
				{"ali*", "secret", nobody},
				{"alice@x)(sn=alice", "secret", nobody},
				{"shop", "secret", shop + "; shop[management]"},
				{"shop", "wrong", nobody},
				{"", issuer.Token("shop", "tag:management configure:%2F/{sub}-* write:*/amq.topic/{sub}.*"), shop + "; shop[management]"},
				{"", issuer.Token("x", "", tl.Claims{"realm": tl.Claims{"roles": []string{"ops"}}}), "shop-1 alice-queue; x[monitoring]"},
				{"", issuer.Token("x", "tag:management write:*/*"), "; x[management]"},
				{"", issuer.Token("x", "tag:management read:other/*"), "no vhost; x[management]"},
				{"", issuer.Token("x", "tag:management read:*/*", tl.Claims{"aud": "other"}), nobody},
				{"", issuer.Token("x", "tag:management read:*/*", tl.Claims{"exp": time.Now().Unix() - 1}), nobody},
				{"", tl.NewIssuer(t, "k").Token("x", "tag:management read:*/*"), nobody},
			} {
				conn, err := dial(b, c.user, c.password)
				if got := rightsOf(t, conn, err) + "; " + whoIs(t, b, c.user, c.password); got != c.want {
					t.Errorf("%s with %.10s: got %s, want %s", c.user, c.password, got, c.want)
				}
			}
			certified := map[string]string{"alice": alice, "shop": shop, "nobody": "no login"}
			if program == launch.Program(rabbit) { // It accepts any name without a password, and does not look up its entry.
				certified["alice"], certified["nobody"] = "no vhost", "no vhost"
			}
			for name, want := range certified {
				conn, err := amqp091.DialTLS_ExternalAuth("amqps://"+secure, &tls.Config{RootCAs: ca.Roots(), Certificates: []tls.Certificate{ca.Issue(name).TLS}})
				if got := rightsOf(t, conn, err); got != want {
					t.Errorf("the certificate of %s: got %s, want %s", name, got, want)
				}
			}
		})
	}
}
