package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/amqp"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/httpapi"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// A change made through any broker is in effect on all brokers when the request returns.
func TestUsersAreTheWholeClusters(t *testing.T) {
	c := startCluster(t, 3, overHTTP)
	b1, b2, b3 := c.brokers["b1"], c.brokers["b2"], c.brokers["b3"]
	order(t, b2, asGuest, "PUT", "users/root", `{"password":"toor","tags":"administrator"}`, 201)
	order(t, b3, "root:toor", "PUT", "users/u", `{"password":"u","tags":""}`, 201)
	order(t, b1, "root:toor", "PUT", "permissions/%2f/u", everything, 201)
	clients := make(map[string]*rawClient)
	for _, name := range c.names {
		clients[name] = asUser(t, c.address(name), "u", "/")
	}
	clients["b1"].declare("q", durableQueue)
	order(t, b2, "root:toor", "PUT", "permissions/%2f/u", `{"configure":".*","write":".*","read":""}`, 204)
	for name, client := range clients {
		t.Log(name)
		client.send(1, &amqp.QueuePurge{Queue: "q"})
		client.channelError(403, "ACCESS_REFUSED - read access to queue 'q' in vhost '/' refused for user 'u'")
	}
	order(t, b3, "root:toor", "DELETE", "users/u", "", 204)
	for name, client := range clients {
		t.Log(name)
		client.connectionError(320, "CONNECTION_FORCED - user 'u' is deleted")
		loginRefused(t, c.address(name), "u", "u")
	}
	// Users are stored in the log and in checkpoints.
	c.stop("b3")
	order(t, b1, "root:toor", "PUT", "users/later", `{"password":"later","tags":""}`, 201)
	order(t, b1, "root:toor", "PUT", "permissions/%2f/later", everything, 201)
	c.start("b3")
	asUser(t, c.address("b3"), "later", "/")
	c.stop(c.running()...)
	c.start(c.names...)
	for _, name := range c.names {
		asUser(t, c.address(name), "later", "/")
		loginRefused(t, c.address(name), "u", "u")
	}
}

// Regression: two brokers each deleted one administrator, because each still saw the other one.
func TestOneOfTwoAdministratorsThatAreDeletedAtOnceStays(t *testing.T) {
	b := memoryBroker(t, 1)
	s := sourceOf(b)
	b.ready.Store(true)
	if _, err := s.PutUser(t.Context(), topology.User{Name: "root", PasswordHash: metadata.HashPassword("toor"), Tags: []string{topology.Administrator}}); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 2)
	for _, name := range []string{"root", "guest"} {
		go func() { ended <- s.DeleteUser(t.Context(), name) }()
	}
	first, second := <-ended, <-ended
	if (first == nil) == (second == nil) || !errors.Is(cmp.Or(first, second), httpapi.ErrRefused) || len(s.Users()) != 1 {
		t.Errorf("the deletes returned %v and %v, and %d users are left; want one refusal and 1 user", first, second, len(s.Users()))
	}
}

// A vhost's queues lie in groups that different brokers lead.
func TestAVhostIsDeletedInAllGroups(t *testing.T) {
	c := startCluster(t, 3, overHTTP, func(config *Config) { config.Groups = 3 })
	order(t, c.brokers["b1"], asGuest, "PUT", "vhosts/v", "", 201)
	clients := make(map[string]*rawClient)
	var queues []*topology.Queue
	for i, name := range c.names {
		clients[name] = openRaw(t, c.address(name), rawOptions{vhost: "v"})
		clients[name].openChannel(1)
		call[*amqp.ConfirmSelectOk](clients[name], &amqp.ConfirmSelect{})
		clients[name].declare(fmt.Sprint("mine", i))
		for j := range 3 {
			queue := fmt.Sprint("q", i, j)
			clients[name].declare(queue, durableQueue)
			clients[name].publish("", queue, "body")
			receive[*amqp.BasicAck](clients[name], 1)
		}
	}
	c.brokers["b1"].metadata.View(func(s *topology.State) { queues = s.Queues("v") })
	order(t, c.brokers["b2"], asGuest, "DELETE", "vhosts/v", "", 204)
	for name, client := range clients {
		t.Log(name)
		client.connectionError(320, "CONNECTION_FORCED - vhost 'v' is deleted")
	}
	left := func(id entry.QueueID) (n int) {
		for _, name := range c.names {
			for _, g := range c.brokers[name].groups.All() {
				there, _ := raftgroup.Ask(t.Context(), g.Loop(), func() bool { _, there := g.State().Queue(id); return there })
				if there {
					n++
				}
			}
		}
		return n
	}
	if len(queues) != 12 {
		t.Fatalf("there were %d queues, want 12", len(queues))
	}
	for _, q := range queues {
		c.eventually("queue "+q.Name+" to go", func() bool { return left(q.ID) == 0 })
	}
}

// The brokers of a new cluster create the configured administrator only once.
func TestTheFirstAdministrator(t *testing.T) {
	given := func(config *Config) { config.AdminUser, config.AdminPassword = "root", "toor" }
	c := startCluster(t, 3, overHTTP, given)
	for _, name := range c.names {
		order(t, c.brokers[name], "root:toor", "GET", "users", "", 200)
		openRaw(t, c.address(name), rawOptions{user: "root", password: "toor"})
		loginRefused(t, c.address(name), "guest", "guest")
	}
	order(t, c.brokers["b1"], "root:toor", "PUT", "users/root", `{"password":"new","tags":"administrator"}`, 204)
	c.stop(c.running()...)
	c.start(c.names...)
	order(t, c.brokers["b1"], "root:toor", "GET", "users", "", 401)
	order(t, c.brokers["b1"], "root:new", "GET", "users", "", 200)
}

func TestTheFirstAdministratorOfABrokerAlone(t *testing.T) {
	b, _ := startBroker(t, overHTTP)
	order(t, b, asGuest, "PUT", "users/other", `{"password":"x","tags":""}`, 201)
	config := b.config
	config.AdminUser, config.AdminPassword = "root", "toor"
	if err := b.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	again, err := Start(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := again.Stop(context.Background()); err != nil {
			t.Error(err)
		}
	}()
	order(t, again, "root:toor", "GET", "users", "", 401) // It was not created, because a user already existed.

	for _, c := range []struct{ user, password string }{{"root", ""}, {"", "toor"}, {"guest", "toor"}} {
		config.AdminUser, config.AdminPassword = c.user, c.password
		if config.Validate() == nil {
			t.Errorf("%q with password %q was accepted, want an error", c.user, c.password)
		}
	}
}
