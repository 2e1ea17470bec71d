package links

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// site is a vhost with the topic exchange "news", and a client in that vhost.
type site struct {
	bt.Client
	broker *broker.Broker
	vhost  string
}

func newSite(t *testing.T, b *broker.Broker, vhost string) *site {
	t.Helper()
	s := &site{Client: bt.Client{T: t}, broker: b, vhost: vhost}
	s.change("PUT", "vhosts/VHOST", "{}")
	s.change("PUT", "permissions/VHOST/guest", bt.AllPermissions)
	connection, err := amqp091.Dial(s.uri())
	bt.Must(t, err)
	t.Cleanup(func() { connection.Close() })
	s.Channel = bt.OpenChannel(t, connection)
	s.DeclareExchange("news", "topic")
	return s
}

// twoSites returns the vhosts "up" and "down" of one broker.
func twoSites(t *testing.T) (up, down *site) {
	t.Helper()
	// Only then are links exactly once. Otherwise a broken line repeats a message whose ack was still on its way.
	b, _ := bt.StartBroker(t, func(c *broker.Config) { c.Fsync = "always" })
	return newSite(t, b, "up"), newSite(t, b, "down")
}

func (s *site) clusterName() string {
	return bt.Get[struct{ Name string }](s.T, s.broker, "cluster-name").Name
}

func (s *site) uri() string { return s.uriAt(s.broker.AMQPAddr().String()) }

func (s *site) uriAt(address string) string {
	return fmt.Sprintf("amqp://guest:guest@%s/%s", address, s.vhost)
}

// change sends a request that must succeed. The word VHOST in the path stands for the site's vhost.
func (s *site) change(method, path, body string) {
	s.T.Helper()
	bt.Request(s.T, s.broker, bt.Guest, method, strings.Replace(path, "VHOST", s.vhost, 1), body, http.StatusCreated, http.StatusNoContent)
}

// putUpstream stores an upstream. The argument keys holds further JSON fields of its definition, each
// preceded by a comma.
func (s *site) putUpstream(name, uri, keys string) {
	s.T.Helper()
	s.change("PUT", "parameters/federation-upstream/VHOST/"+name, fmt.Sprintf(`{"value":{"uri":%q,"reconnect-delay":1%s}}`, uri, keys))
}

func (s *site) putPolicy(pattern, definition string) {
	s.T.Helper()
	s.change("PUT", "policies/VHOST/federate", fmt.Sprintf(`{"pattern":%q,"definition":{%s}}`, pattern, definition))
}

// federate makes one exchange or queue take messages from the upstream "source", and waits for the link.
func (s *site) federate(name, uri, keys string) {
	s.T.Helper()
	s.putUpstream("source", uri, keys)
	s.putPolicy("^"+name+"$", `"federation-upstream":"source"`)
	s.awaitLink(apitypes.LinkRunning, "")
}

func (s *site) links() []apitypes.Link {
	s.T.Helper()
	return bt.Get[[]apitypes.Link](s.T, s.broker, "links/"+s.vhost)
}

// awaitLink waits until the site's only link is in the given state, and its reason contains the given
// text.
func (s *site) awaitLink(state, reason string) apitypes.Link {
	s.T.Helper()
	var list []apitypes.Link
	defer func() {
		if s.T.Failed() {
			s.T.Logf("the links are %+v", list)
		}
	}()
	wait.For(s.T, "a link that is "+state+" "+reason, func() bool {
		list = s.links()
		return len(list) == 1 && list[0].State == state && strings.Contains(list[0].Reason, reason)
	})
	return list[0]
}

// read binds the queue "reader" to the exchange "news", and consumes from that queue.
func (s *site) read(key string) <-chan amqp091.Delivery {
	s.T.Helper()
	s.Declare("reader", nil)
	s.Bind("reader", key, "news")
	return s.Subscribe("reader")
}

// tell publishes each word to the exchange "news", with that word as its key.
func (s *site) tell(words string) {
	s.T.Helper()
	for _, m := range bt.Texts(words) {
		s.PublishAll("news", string(m.Body), m)
	}
}

// helpers returns the names of the queues or exchanges that links have declared at the site.
func (s *site) helpers(kind string) (names []string) {
	s.T.Helper()
	for _, object := range bt.Get[[]struct{ Name string }](s.T, s.broker, kind+"/"+s.vhost) {
		isLock := strings.HasSuffix(object.Name, " L") // It comes and goes with each try of a clean-up.
		if strings.HasPrefix(object.Name, "federation: ") && !isLock {
			names = append(names, object.Name)
		}
	}
	return names
}

// awaitKeys waits until links have bound exactly these keys to the exchange "news".
func (s *site) awaitKeys(keys ...string) {
	s.T.Helper()
	type binding struct {
		Key  string `json:"routing_key"`
		Type string `json:"destination_type"`
	}
	wait.For(s.T, fmt.Sprintf("the keys %q at the upstream", keys), func() bool {
		var bound []string
		for _, b := range bt.Get[[]binding](s.T, s.broker, "exchanges/"+s.vhost+"/news/bindings/source") {
			if b.Type == "exchange" {
				bound = append(bound, b.Key)
			}
		}
		slices.Sort(bound)
		return slices.Equal(bound, keys)
	})
}

// expectWords checks the next deliveries, acks them, and returns the last.
func expectWords(t *testing.T, deliveries <-chan amqp091.Delivery, words string) (last amqp091.Delivery) {
	t.Helper()
	for _, want := range strings.Fields(words) {
		if last = bt.Next(t, deliveries); string(last.Body) != want {
			t.Fatalf(bt.BrokenPromise+"got the message %q, want %q", last.Body, want)
		}
		bt.Must(t, last.Ack(false))
	}
	return last
}

// hopsOf returns one field of each table in the header x-received-from.
func hopsOf(d amqp091.Delivery, field string) string {
	var values []string
	list, _ := d.Headers["x-received-from"].([]any)
	for _, item := range list {
		hop, _ := item.(amqp091.Table)
		values = append(values, fmt.Sprint(hop[field]))
	}
	return strings.Join(values, " ")
}

// proxy returns a proxy in front of the site's broker.
func (s *site) proxy() *proxy.Proxy { return proxy.Start(s.T, s.broker.AMQPAddr().String()) }
