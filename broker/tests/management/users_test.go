package management

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// A change made through any broker is in effect on all brokers when the request returns.
func TestUserChangesApplyOnAllBrokers(t *testing.T) {
	t.Parallel()
	c := bt.StartCluster(t, 3)
	b1, b2, b3 := c.Brokers["b1"], c.Brokers["b2"], c.Brokers["b3"]
	bt.Request(t, b2, bt.Guest, "PUT", "users/root", `{"password":"toor","tags":"administrator"}`, 201)
	bt.Request(t, b3, "root:toor", "PUT", "users/u", `{"password":"u","tags":""}`, 201)
	bt.Request(t, b1, "root:toor", "PUT", "permissions/%2f/u", bt.AllPermissions, 201)
	clients := make(map[string]*bt.Raw)
	for _, name := range c.Names {
		clients[name] = bt.AsUser(t, c.Address(name), "u", "/")
	}
	clients["b1"].Declare("q", bt.DurableQueue)
	bt.Request(t, b2, "root:toor", "PUT", "permissions/%2f/u", `{"configure":".*","write":".*","read":""}`, 204)
	for name, client := range clients {
		t.Log(name)
		client.Send(1, &amqp.QueuePurge{Queue: "q"})
		client.ExpectChannelError(403, "ACCESS_REFUSED - read access to queue 'q' in vhost '/' refused for user 'u'")
	}
	bt.Request(t, b3, "root:toor", "DELETE", "users/u", "", 204)
	for name, client := range clients {
		t.Log(name)
		client.ExpectConnectionError(320, "CONNECTION_FORCED - user 'u' is deleted")
		loginRefused(t, c.Address(name), "u", "u")
	}
	// Users are stored in the log and in checkpoints.
	c.Stop("b3")
	bt.Request(t, b1, "root:toor", "PUT", "users/later", `{"password":"later","tags":""}`, 201)
	bt.Request(t, b1, "root:toor", "PUT", "permissions/%2f/later", bt.AllPermissions, 201)
	c.Start("b3")
	bt.AsUser(t, c.Address("b3"), "later", "/")
	c.Stop(c.Running()...)
	c.Start(c.Names...)
	for _, name := range c.Names {
		bt.AsUser(t, c.Address(name), "later", "/")
		loginRefused(t, c.Address(name), "u", "u")
	}
}

// The brokers of a new cluster create the configured administrator only once.
func TestTheFirstAdministrator(t *testing.T) {
	t.Parallel()
	given := func(config *broker.Config) { config.AdminUser, config.AdminPassword = "root", "toor" }
	c := bt.StartCluster(t, 3, given)
	for _, name := range c.Names {
		bt.Request(t, c.Brokers[name], "root:toor", "GET", "users", "", 200)
		bt.OpenRaw(t, c.Address(name), bt.RawOptions{User: "root", Password: "toor"})
		loginRefused(t, c.Address(name), "guest", "guest")
	}
	bt.Request(t, c.Brokers["b1"], "root:toor", "PUT", "users/root", `{"password":"new","tags":"administrator"}`, 204)
	c.Stop(c.Running()...)
	c.Start(c.Names...)
	bt.Request(t, c.Brokers["b1"], "root:toor", "GET", "users", "", 401)
	bt.Request(t, c.Brokers["b1"], "root:new", "GET", "users", "", 200)
}

func TestStandaloneBrokerCreatesFirstAdministrator(t *testing.T) {
	t.Parallel()
	var config broker.Config
	b, _ := bt.StartBroker(t, func(c *broker.Config) { config = *c })
	bt.Request(t, b, bt.Guest, "PUT", "users/other", `{"password":"x","tags":""}`, 201)
	config.AdminUser, config.AdminPassword = "root", "toor"
	bt.Must(t, b.Stop(t.Context()))
	again, err := broker.Start(t.Context(), config)
	bt.Must(t, err)
	defer func() {
		if err := again.Stop(context.Background()); err != nil {
			t.Error(err)
		}
	}()
	bt.Request(t, again, "root:toor", "GET", "users", "", 401) // The user root was not created, because another user existed.

	for _, c := range []struct{ user, password string }{{"root", ""}, {"", "toor"}, {"guest", "toor"}} {
		config.AdminUser, config.AdminPassword = c.user, c.password
		if config.Validate() == nil {
			t.Errorf("user %q with password %q was accepted, want an error", c.user, c.password)
		}
	}
}

// loginRefused expects a login to be refused.
func loginRefused(t testing.TB, address, user, password string) {
	t.Helper()
	c := bt.DialRaw(t, address)
	c.Login(bt.RawOptions{User: user, Password: password, Capabilities: amqp.Table{"authentication_failure_close": true}})
	c.ExpectConnectionError(403, "ACCESS_REFUSED - Login was refused using authentication mechanism PLAIN. For details see the broker logfile.")
}

func TestUsersAreManagedOverHTTP(t *testing.T) {
	t.Parallel()
	b, address := bt.StartBroker(t)
	loginRefused(t, address, "u", "u")
	bt.Request(t, b, bt.Guest, "PUT", "users/u", `{"password":"u","tags":""}`, 201)
	bt.ExpectVhostRefused(t, address, "u", "/", "NOT_ALLOWED - access to vhost '/' refused for user 'u'")
	bt.Request(t, b, bt.Guest, "PUT", "permissions/%2f/u", bt.AllPermissions, 201)
	c := bt.AsUser(t, address, "u", "/")
	c.Declare("q", bt.DurableQueue)

	// Revoking and granting permissions both affect open connections.
	bt.Request(t, b, bt.Guest, "PUT", "permissions/%2f/u", `{"configure":"","write":"","read":""}`, 204)
	c.Send(1, &amqp.QueuePurge{Queue: "q"})
	c.ExpectChannelError(403, "ACCESS_REFUSED - read access to queue 'q' in vhost '/' refused for user 'u'")
	bt.Request(t, b, bt.Guest, "PUT", "permissions/%2f/u", bt.AllPermissions, 204)
	c.OpenChannel(1)
	bt.Call[*amqp.QueuePurgeOk](c, &amqp.QueuePurge{Queue: "q"})
	bt.Request(t, b, bt.Guest, "DELETE", "permissions/%2f/u", "", 204)
	c.Send(1, &amqp.QueuePurge{Queue: "q"})
	c.ExpectChannelError(403, "ACCESS_REFUSED - read access to queue 'q' in vhost '/' refused for user 'u'")

	// A new password applies from the next login.
	bt.Request(t, b, bt.Guest, "PUT", "permissions/%2f/u", bt.AllPermissions, 201)
	bt.Request(t, b, bt.Guest, "PUT", "users/u", `{"password":"new","tags":""}`, 204)
	c.OpenChannel(1)
	bt.Call[*amqp.QueuePurgeOk](c, &amqp.QueuePurge{Queue: "q"})
	loginRefused(t, address, "u", "u")
	bt.OpenRaw(t, address, bt.RawOptions{User: "u", Password: "new"})
	// RabbitMQ's example hash, for the password "test12".
	bt.Request(t, b, bt.Guest, "PUT", "users/u", `{"password_hash":"kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR","tags":""}`, 204)
	bt.OpenRaw(t, address, bt.RawOptions{User: "u", Password: "test12"})

	bt.Request(t, b, bt.Guest, "DELETE", "users/u", "", 204)
	c.ExpectConnectionError(320, "CONNECTION_FORCED - user 'u' is deleted")
	loginRefused(t, address, "u", "test12")
	if got := bt.Request(t, b, bt.Guest, "GET", "permissions", "", 200); strings.Contains(got, `"u"`) {
		t.Errorf("the permissions are %s, want none for the deleted user", got)
	}
}

func TestGuestCanBeReplaced(t *testing.T) {
	t.Parallel()
	b, address := bt.StartBroker(t)
	const last = `"error":"refused"`
	for _, put := range []string{`{"password":"x","tags":""}`, `{"tags":"administrator"}`, `{"password":"","tags":"administrator"}`} {
		bt.ExpectAnswer(t, b, bt.Guest, "PUT", "users/guest", put, 409, last)
	}
	bt.Request(t, b, bt.Guest, "DELETE", "users/guest", "", 409)
	bt.Request(t, b, bt.Guest, "PUT", "users/guest", `{"password":"other","tags":"administrator"}`, 204)
	loginRefused(t, address, "guest", "guest")
	bt.Request(t, b, bt.Guest, "GET", "users", "", 401)
	bt.Request(t, b, "guest:other", "PUT", "users/root", `{"password":"toor","tags":"administrator"}`, 201)
	bt.Request(t, b, "root:toor", "DELETE", "users/guest", "", 204)
	loginRefused(t, address, "guest", "other")
	bt.Request(t, b, "root:toor", "DELETE", "users/root", "", 409)
	// An administrator can manage a vhost without having permissions in it.
	if got := bt.Request(t, b, "root:toor", "GET", "permissions", "", 200); got != "[]" {
		t.Errorf("the permissions are %s, want none", got)
	}
	bt.Request(t, b, "root:toor", "GET", "queues/%2f", "", 200)
}

// RabbitMQ takes the first 4 bytes of a hash as its salt. An import of any other hash locks the user out there.
func TestRabbitMQCanCheckGuestsExportedPassword(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	var exported struct {
		Users []struct {
			Hash []byte `json:"password_hash"`
		}
	}
	bt.Must(t, json.Unmarshal([]byte(bt.Request(t, b, bt.Guest, "GET", "definitions", "", 200)), &exported))
	hash := exported.Users[0].Hash
	if want := sha256.Sum256(slices.Concat(hash[:4], []byte("guest"))); !bytes.Equal(hash[4:], want[:]) {
		t.Errorf("guest's hash is %x, want a salt of 4 bytes, followed by %x", hash, want)
	}
}
