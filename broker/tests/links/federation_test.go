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
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// See rabbitmq/rabbitmq-server#4219, and rabbitmq/rabbitmq-federation#105.
func TestAnExchangeLinkKeepsItsQueueWhileItReconnects(t *testing.T) {
	t.Parallel()
	up, down := twoSites(t)
	line, deliveries := up.proxy(), down.read("a.*")
	down.federate("news", up.uriAt(line.Address()), "")
	down.Bind("reader", "old", "news")
	up.awaitKeys("a.*", "old")
	up.tell("a.1 unwanted old")
	expectWords(t, deliveries, "a.1 old")

	line.Break()
	down.awaitLink(apitypes.LinkTerminated, "")
	up.tell("a.2 a.3")
	bt.Must(t, down.QueueUnbind("reader", "old", "news", nil))
	down.Bind("reader", "new", "news")
	// A link leaves an exchange like this behind if it is cut while it replaces its internal exchange.
	queue := "federation: news -> " + down.clusterName() + ":down:news"
	bt.Must(t, up.ExchangeDeclare(queue+" B", "fanout", true, true, true, false, nil))
	line.Heal()
	down.awaitLink(apitypes.LinkRunning, "")
	up.awaitKeys("a.*", "new")
	up.tell("new")
	expectWords(t, deliveries, "a.2 a.3 new")
	if queues, exchanges := up.helpers("queues"), up.helpers("exchanges"); !slices.Equal(queues, []string{queue}) || len(exchanges) != 1 {
		t.Errorf("the upstream has the queues %q and the exchanges %q, want %q and one exchange", queues, exchanges, queue)
	}
}

func TestChangesOfAnExchangeLinkLoseAndDoubleNothing(t *testing.T) {
	t.Parallel()
	up, down := twoSites(t)
	deliveries := down.read("steady")
	down.federate("news", up.uri(), "")
	publisher, stop, published := newSite(t, up.broker, "up"), make(chan struct{}), make(chan int, 1)
	bt.Must(t, publisher.Confirm(false))
	go func() {
		for n := 0; ; n++ {
			select {
			case <-stop:
			default:
				confirm, err := publisher.PublishWithDeferredConfirm("news", "steady", false, false, amqp091.Publishing{Body: fmt.Append(nil, n)})
				if err == nil && confirm.Wait() {
					continue
				}
			}
			published <- n
			return
		}
	}()
	for i, uri := range []string{up.uri(), "amqp:///up", up.uri()} {
		down.Bind("reader", fmt.Sprint("key", i), "news")
		down.federate("news", uri, fmt.Sprintf(`,"max-hops":%d`, i+2))
	}
	close(stop)
	bt.ExpectRange(t, deliveries, 0, <-published)
	up.tell("key0")
	expectWords(t, deliveries, "key0")
}

// See cloudamqp/lavinmq#665.
func TestALinkDeclaresAgainWhatTheUpstreamHasLost(t *testing.T) {
	t.Parallel()
	up, down := twoSites(t)
	deliveries := down.read("#")
	down.federate("news", up.uri(), "")
	bt.Must(t, up.ExchangeDelete("news", false, false))
	_, err := up.QueueDelete(up.helpers("queues")[0], false, false, false)
	bt.Must(t, err)
	down.awaitLink(apitypes.LinkTerminated, "was deleted")
	down.awaitLink(apitypes.LinkRunning, "")
	up.tell("again")
	expectWords(t, deliveries, "again")
}

// See rabbitmq/rabbitmq-federation#116, and cloudamqp/lavinmq#1075.
func TestMessagesPassARingOfVhostsOnce(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	ring := []*site{newSite(t, b, "a"), newSite(t, b, "b"), newSite(t, b, "c")}
	var deliveries []<-chan amqp091.Delivery
	for i, s := range ring {
		deliveries = append(deliveries, s.read("#"))
		s.federate("news", ring[(i+2)%3].uri(), `,"max-hops":9`)
	}
	// Links keep messages in order. So if a message went round the ring again, it would arrive before
	// the next message.
	for i, want := range []string{"b a", "c b", "a c", "b a"} {
		word := fmt.Sprint("round", i)
		ring[i%3].tell(word)
		expectWords(t, deliveries[i%3], word)
		expectWords(t, deliveries[(i+1)%3], word)
		if got := hopsOf(expectWords(t, deliveries[(i+2)%3], word), "vhost"); got != want {
			t.Errorf("the message has passed the vhosts %q, want %q", got, want)
		}
	}
	for _, s := range ring {
		bt.Must(t, s.QueueUnbind("reader", "#", "news", nil))
	}
	for _, s := range ring {
		s.awaitKeys()
	}
}

// See rabbitmq/rabbitmq-federation#12.
func TestOnlyRealHopsStopAMessage(t *testing.T) {
	t.Parallel()
	up, down := twoSites(t)
	deliveries := down.read("#")
	down.federate("news", up.uri(), "")
	for _, header := range []any{"text", int32(1), nil, amqp091.Table{"vhost": "down"}, []any{"text", []any{}}} {
		up.PublishAll("news", "", amqp091.Publishing{Body: []byte("travelled"), Headers: amqp091.Table{"x-received-from": []any{amqp091.Table{"vhost": true}}}},
			amqp091.Publishing{Body: []byte("own"), Headers: amqp091.Table{"x-received-from": header}})
		if got := hopsOf(expectWords(t, deliveries, "own"), "uri"); got != "amqp://"+up.broker.AMQPAddr().String()+"/up" {
			t.Errorf("with the header %v the hops are %q, want only the upstream's URI without its login", header, got)
		}
	}
}

// See cloudamqp/lavinmq#1051.
func TestAPolicyForEverythingFederatesNoHelpers(t *testing.T) {
	t.Parallel()
	up, down := twoSites(t)
	for _, pair := range [][2]*site{{up, down}, {down, up}} {
		pair[0].putUpstream("other", pair[1].uri(), "")
		pair[0].putPolicy("^(?!amq[.])", `"federation-upstream-pattern":"^oth"`)
	}
	for _, s := range []*site{up, down, up} {
		if l := s.awaitLink(apitypes.LinkRunning, ""); l.Name != "news" {
			t.Errorf("the link federates %q, want news", l.Name)
		}
	}
}

func TestAHeadersExchangeIsFederatedWithItsConditions(t *testing.T) {
	t.Parallel()
	up, down := twoSites(t)
	down.DeclareExchange("sorted", "headers")
	down.Declare("reader", nil)
	bt.Must(t, down.QueueBind("reader", "", "sorted", false, amqp091.Table{"x-match": "all-with-x", "x-kind": "a", "size": int32(1)}))
	down.federate("sorted", up.uri(), "")
	for _, kind := range []string{"b", "a"} {
		up.PublishAll("sorted", "", amqp091.Publishing{Body: []byte(kind), Headers: amqp091.Table{"x-kind": kind, "size": int32(1)}})
	}
	expectWords(t, down.Subscribe("reader"), "a")
}

func TestUserIDsPassOnlyWithTrust(t *testing.T) {
	t.Parallel()
	up, down := twoSites(t)
	deliveries := down.read("#")
	expectUser := func(want string) {
		t.Helper()
		up.PublishAll("news", "", amqp091.Publishing{Body: []byte("signed"), UserId: "guest"})
		if d := expectWords(t, deliveries, "signed"); d.UserId != want {
			t.Errorf("the user id is %q, want %q", d.UserId, want)
		}
	}
	down.federate("news", up.uri(), "")
	expectUser("")
	down.putUpstream("source", up.uri(), `,"trust-user-id":true`)
	down.awaitLink(apitypes.LinkTerminated, "set_user_tags guest administrator impersonator")
	down.change("PUT", "users/guest", `{"password":"guest","tags":"administrator,impersonator"}`)
	down.awaitLink(apitypes.LinkRunning, "")
	expectUser("guest")
}

// See rabbitmq/rabbitmq-server#3153 and #4667.
func TestAClusterHasOneLinkAndOneUpstreamQueue(t *testing.T) {
	t.Parallel()
	hub, _ := bt.StartBroker(t, func(c *broker.Config) { c.Name = "hub" })
	up, c := newSite(t, hub, "shop"), bt.StartFormedCluster(t, 3)
	down := newSite(t, c.Brokers["b1"], "shop")
	down.Declare("reader", nil)
	down.Bind("reader", "#", "news")
	down.federate("news", "amqp://guest:guest@"+hub.AMQPAddr().String(), "") // The vhost defaults to the link's own.
	first := down.awaitLink(apitypes.LinkRunning, "").Node
	up.tell("before")
	c.Stop(first)
	up.tell("during")
	down = newSite(t, c.Brokers[c.Others(first)[0]], "shop")
	down.awaitLink(apitypes.LinkRunning, "")
	up.tell("after")
	expectWords(t, down.Subscribe("reader"), "before during after")
	if queues := up.helpers("queues"); !slices.Equal(queues, []string{"federation: news -> " + down.clusterName()}) {
		t.Errorf("the upstream has the queues %q, want only the one of this cluster", queues)
	}
}

func TestOnlyARemovedLinkLosesItsUpstreamQueue(t *testing.T) {
	t.Parallel()
	up, down := twoSites(t)
	line, deliveries := up.proxy(), down.read("#")
	kept := newSite(t, up.broker, "kept")
	kept.federate("news", up.uri(), `,"resource-cleanup-mode":"never"`)
	kept.change("DELETE", "policies/VHOST/federate", "")

	// The same upstream gets another name and another address, while messages wait.
	down.federate("news", up.uriAt(line.Address()), "")
	line.Break()
	down.awaitLink(apitypes.LinkTerminated, "")
	up.tell("waiting")
	other := up.proxy()
	down.putUpstream("renamed", up.uriAt(other.Address()), "")
	down.putPolicy("^news$", `"federation-upstream":"renamed"`)
	line.Heal()
	expectWords(t, deliveries, "waiting")
	wait.For(t, "the link's ack, because a queue with a message would stay", func() bool {
		queues := bt.Get[[]apitypes.Queue](t, up.broker, "queues")
		return !slices.ContainsFunc(queues, func(q apitypes.Queue) bool { return q.Messages > 0 })
	})

	// The link is removed while the upstream is unreachable.
	other.Break()
	down.awaitLink(apitypes.LinkTerminated, "")
	down.change("DELETE", "parameters/federation-upstream/VHOST/renamed", "")
	other.Heal()
	wait.For(t, "only the queue and the exchange that must never be deleted", func() bool {
		return slices.Equal(up.helpers("queues"), []string{"federation: news -> " + down.clusterName() + ":kept:news"}) && len(up.helpers("exchanges")) == 1
	})
}

// See rabbitmq/rabbitmq-server#14636 for a link that ends while messages are still waiting.
func TestARenamedClusterEmptiesItsOldUpstreamQueue(t *testing.T) {
	t.Parallel()
	up, down := twoSites(t)
	line, deliveries := up.proxy(), down.read("#")
	down.federate("news", up.uriAt(line.Address()), "")
	line.Break()
	down.awaitLink(apitypes.LinkTerminated, "")
	up.tell("first second")
	down.change("PUT", "cluster-name", `{"name":"east"}`)
	line.Heal()
	expectWords(t, deliveries, "first second")
	wait.For(t, "only the queue with the new name", func() bool {
		return slices.Equal(up.helpers("queues"), []string{"federation: news -> east:down:news"})
	})
}

func TestClustersWithEqualNamesAreToldWhatToType(t *testing.T) {
	t.Parallel()
	var sites []*site
	for range 3 {
		b, _ := bt.StartBroker(t)
		sites = append(sites, newSite(t, b, "shop"))
	}
	hub, first, second := sites[0], sites[1], sites[2]
	for _, s := range sites {
		s.change("PUT", "cluster-name", `{"name":"same"}`)
	}
	const advice = "mirrormq rabbitmqctl set_cluster_name "
	start := func(s *site, from *site) {
		s.putUpstream("source", from.uri(), "")
		s.putPolicy("^news$", `"federation-upstream":"source"`)
	}
	here, there := first.read("#"), second.read("#")
	start(hub, hub)
	hub.awaitLink(apitypes.LinkTerminated, "this same exchange")
	start(first, hub)
	first.awaitLink(apitypes.LinkTerminated, advice)
	hub.change("PUT", "cluster-name", `{"name":"hub"}`)
	first.awaitLink(apitypes.LinkRunning, "")
	start(second, hub)
	second.awaitLink(apitypes.LinkTerminated, advice)
	second.change("PUT", "cluster-name", `{"name":"east"}`)
	second.awaitLink(apitypes.LinkRunning, "")
	hub.tell("one two")
	expectWords(t, here, "one two")
	expectWords(t, there, "one two")
}

func TestASetOverridesKeysWithTheRightsOfItsOwner(t *testing.T) {
	t.Parallel()
	up, down := twoSites(t)
	deliveries := down.read("#")
	bt.AddUser(t, down.broker, "", "", "", "policymaker")
	down.change("PUT", "permissions/VHOST/u", bt.AllPermissions)
	down.putUpstream("source", up.uri(), "")
	bt.Request(t, down.broker, "u:u", "PUT", "parameters/federation-upstream-set/down/both",
		`{"value":[{"upstream":"source"},{"upstream":"absent"},{"upstream":"source","exchange":"sport"},{"upstream":"source"}]}`, http.StatusCreated)
	down.putPolicy("^news$", `"federation-upstream-set":"both"`)
	wait.For(t, "a link for each source, with the owners guest and u", func() bool {
		var got []string
		for _, l := range down.links() {
			got = append(got, l.Source.Exchange, l.Owner, l.State)
		}
		return strings.Join(got, " ") == "news guest running sport u running"
	})
	up.PublishAll("sport", "", bt.Texts("goal")...)
	expectWords(t, deliveries, "goal")
}

func TestAnUpstreamGainsNoRightsFromASet(t *testing.T) {
	t.Parallel()
	up, down := twoSites(t)
	up.change("PUT", "users/reader", `{"password":"p","tags":"policymaker"}`)
	up.change("PUT", "permissions/VHOST/reader", bt.AllPermissions)
	down.change("PUT", "permissions/VHOST/reader", bt.AllPermissions)
	bt.AddUser(t, down.broker, "", "", "", "policymaker")
	down.change("PUT", "permissions/VHOST/u", bt.AllPermissions)
	const set, members = "parameters/federation-upstream-set/down/set", `{"value":[{"upstream":"source","max-hops":2}]}`
	down.change("PUT", set, members)
	down.putPolicy("^news$", `"federation-upstream-set":"set"`)
	bt.Request(t, down.broker, "u:u", "PUT", "parameters/federation-upstream/down/source", `{"value":{"uri":"amqp:///up"}}`, http.StatusCreated)
	if l := down.awaitLink(apitypes.LinkTerminated, "refused"); l.Owner != "u" {
		t.Errorf("the link's owner is %q, want u, who chose the URI", l.Owner)
	}
	bt.Request(t, down.broker, "reader:p", "PUT", set, members, http.StatusNoContent)
	down.awaitLink(apitypes.LinkStopped, "different owners")
}

func TestInvalidFederationSettingsAreRefused(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	const upstream, set, policy = "parameters/federation-upstream", "parameters/federation-upstream-set", "policies"
	for _, c := range []struct{ path, body, want string }{
		{upstream, `"value":{}`, "uri"},
		{upstream, `"value":[]`, "should be an object"},
		{upstream, `"value":{"uri":"http://u:hunter2@127.0.0.1:1"}`, "uri"},
		{upstream, `"value":{"uri":"amqp://","amqp://u:hunter2@127.0.0.1:1":1}`, "Unrecognised terms"},
		{upstream, `"value":{"uri":"amqp://","max-hops":0}`, "max-hops"},
		{upstream, `"value":{"uri":"amqp://","expires":"1"}`, "expires"},
		{upstream, `"value":{"uri":"amqp://","ack-mode":"never"}`, "ack-mode"},
		{set, `"value":{"upstream":"a"}`, "should be a list"},
		{set, `"value":[{"upstream":"a"},null]`, "member 2"},
		{set, `"value":[{"upstream":"a","uri":"amqp://"}]`, "Unrecognised terms: uri"},
		{policy, `"pattern":"","definition":{"federation-upstream":"a","federation-upstream-set":"all"}`, "together"},
		{policy, `"pattern":"","definition":{"federation-upstream-pattern":"("}`, "regular expression"},
		{policy, `"pattern":"","definition":{"federation-upstream":1}`, "not a valid federation upstream name"},
	} {
		answer := bt.Request(t, b, bt.Guest, "PUT", c.path+"/%2f/x", "{"+c.body+"}", http.StatusBadRequest)
		if !strings.Contains(answer, c.want) || strings.Contains(answer, "hunter2") {
			t.Errorf("%s is refused with %s, want %q and no password", c.body, answer, c.want)
		}
	}
}

func TestTwoNewClustersWithTheSameBrokersEachGetAllMessages(t *testing.T) {
	t.Parallel()
	start := func() *site {
		b, _ := bt.StartBroker(t)
		return newSite(t, b, "shop")
	}
	hub, first, second := start(), start(), start()
	here, there := first.read("#"), second.read("#")
	for _, s := range []*site{first, second} {
		s.putUpstream("source", hub.uri(), "")
		s.putPolicy("^news$", `"federation-upstream":"source"`)
		s.awaitLink(apitypes.LinkRunning, "")
	}
	hub.tell("one two")
	expectWords(t, here, "one two")
	expectWords(t, there, "one two")
}

func TestARestoredClusterGetsTheMessagesThatWaitAtItsUpstream(t *testing.T) {
	t.Parallel()
	start := func() *broker.Broker {
		b, _ := bt.StartBroker(t)
		return b
	}
	hub, lost := newSite(t, start(), "shop"), newSite(t, start(), "shop")
	lost.Declare("reader", nil)
	lost.Bind("reader", "#", "news")
	lost.federate("news", hub.uri(), "")
	hub.awaitKeys("#")
	saved := bt.BackupOf(t, lost.broker, "")
	bt.StopBroker(t, lost.broker)
	hub.tell("one two")

	b := start()
	bt.RestoreTo(t, b, "", saved, 200)
	restored := newSite(t, b, "shop")
	restored.putUpstream("source", hub.uri(), "") // A restored link runs once it has an owner.
	restored.replaceAsAdvised()
	expectWords(t, restored.Subscribe("reader"), "one two")
}
