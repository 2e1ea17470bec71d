package migration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// busyCluster has plugins for links, and no statistics, like RabbitMQ's plain image.
var busyCluster = launch.Config{
	Plugins: []string{"rabbitmq_shovel_management", "rabbitmq_federation", "rabbitmq_federation_management"},
	Args:    []string{"-rabbitmq_management_agent", "disable_metrics_collector", "true"},
}

func TestThreeNodesWithLinksLoseOneNodeInEachStep(t *testing.T) {
	systemtest.Suite(t)
	peer.RabbitMQ(t)
	if peer.Major() != "4" {
		testsupport.Impossible(t, "the test needs RabbitMQ 4")
	}
	ours := launch.MirrorMQ{Binary: systemtest.Binary(t)}
	old := startSiteWith(t, peer.RabbitMQ(t), busyCluster, 3).addUsers()
	o := newOperator(t, old, startSite(t, ours, 3))
	o.sites = append(o.sites, startSite(t, ours, 1).addUsers())
	o.options = append([]string{"--ordered", "live-0"}, shortWaits...)
	old.addVhost("/")
	o.addBacklog("/", 4, 500)
	o.addFlow("/", quorum, goPublisher, goConsumer, consumer)
	o.addFlow("/", quorum, goPublisher, goConsumer, publisher)
	for _, uri := range old.urls(mover, "/") { // The cluster has no name yet, so each node gives its own.
		o.begin("--from", uri, "--from-api", old.brokers[0].HTTPURL(), "--dry-run").succeed()
	}
	linked := o.addLinks()
	o.startFlows(linked)
	stopResponder := o.startResponder()

	o.beginAndHold(apitypes.StepMake, o.from(mover, "--yes", "--detach")...).succeed()
	o.withoutNode(0, func() { o.gate.open(); o.awaitStep(apitypes.StepBridge) })
	o.moveOneOfEach(newSide)
	awaitAnswers, stopRequester := o.startRequester()
	for i := range old.brokers { // Each of the migration's connections dies at least once.
		awaitAnswers()
		o.withoutNode(i, func() {
			o.expectRefusedFinish()
			o.awaitFlow()
			awaitAnswers()
		})
	}
	stopRequester()
	o.moveOneOfEach(newSide)

	o.begin("--drain", "--detach").succeed()
	o.awaitStep(apitypes.StepDrain) // The responder and the busy links keep the migration there.
	o.withoutNode(1, o.expectRefusedFinish)
	stopResponder()
	o.awaitStep(apitypes.StepReady)
	o.withoutNode(2, o.expectRefusedFinish)
	o.begin().succeed()

	o.beginAndHold(apitypes.StepFinish, "--finish", "--detach").succeed()
	o.withoutNode(0, func() { o.gate.open(); o.awaitDeadNode() })
	wait.Within(t, patience, "the lock-out", func() error { return errorUnless(strings.Contains(old.get("user-limits"), "app")) })
	o.withoutNode(1, func() { o.kill(newSide, true) })
	done := o.await("step done", func(m apitypes.Migration) bool { return m.Step == apitypes.StepDone })
	o.awaitFlow()
	o.checkLinks(linked, done)
	o.finish(newSide)
}

func TestACancelGivesRabbitMQItsLinksBack(t *testing.T) {
	systemtest.Suite(t)
	t.Parallel()
	ours := launch.MirrorMQ{Binary: systemtest.Binary(t)}
	old := startSiteWith(t, peer.RabbitMQ(t), launch.Config{Plugins: busyCluster.Plugins}, 1).addUsers()
	o := newOperator(t, old, startSite(t, ours, 1))
	o.sites, o.options = append(o.sites, startSite(t, ours, 1).addUsers()), shortWaits
	old.addVhost("/")
	linked := o.addLinks()
	old.put("parameters/shovel/%2F/tap", `{"value":{"src-uri":"amqp://","src-exchange":"amq.fanout","dest-uri":"amqp://","dest-queue":"tap"}}`)
	o.begin(o.from(mover, "--yes")...).succeed()
	if c := o.begin("--finish"); c.wait() != 8 || !strings.Contains(c.output(), "it reads an exchange") {
		t.Fatalf("--finish says %s, want a refusal because of the shovel tap", c.output())
	}
	must(t, systemtest.API{URL: old.running().HTTPURL()}.Call(t.Context(), "DELETE", "/api/parameters/shovel/%2F/tap", "", nil))

	o.beginAndHold(apitypes.StepFinish, "--finish", "--detach").succeed()
	o.with(oldSide, "/", func(*amqp091.Channel) error { // This client holds the finish up after the handover.
		wait.Within(t, patience, "the client", func() error { return errorUnless(strings.Contains(old.get("connections"), `"user":"app"`)) })
		o.gate.open()
		wait.Within(t, patience, "the lock-out", func() error { return errorUnless(strings.Contains(old.get("user-limits"), "app")) })
		if left := old.get("parameters"); strings.Contains(left, "uri") {
			t.Errorf("the old broker has the parameters %s after the handover, want no link", left)
		}
		o.note("the command says:\n%s", o.begin("--cancel").succeed())
		return nil
	})
	wait.Within(t, patience, "the end of the links and their queue in the new cluster", func() error {
		links, queues := o.sites[newSide].get("links"), o.sites[partnerSide].get("queues?columns=name")
		if strings.Contains(links, "name") || strings.Count(queues, "federation:") != 1 || !strings.Contains(queues, `east"`) {
			return fmt.Errorf("the cluster has the links %s, and the partner has the queues %s", links, queues)
		}
		return nil
	})
	o.startFlows(linked)
}

func errorUnless(holds bool) error {
	if holds {
		return nil
	}
	return errors.New("not yet")
}

// withoutNode kills a node of the old broker, calls meanwhile, and starts the node again.
func (o *operator) withoutNode(i int, meanwhile func()) {
	o.t.Helper()
	o.sites[oldSide].brokers[i].Kill()
	o.note("node %d is killed", i+1)
	meanwhile()
	o.note("node %d starts", i+1)
	o.sites[oldSide].restart(i)
	o.await("all nodes are up", func(m apitypes.Migration) bool { return len(m.OldBroker.NodesDown) == 0 })
	for _, q := range o.queues() {
		q.doubt(oldSide)
	}
}

func (o *operator) awaitDeadNode() (name string) {
	o.t.Helper()
	return o.await("the dead node is shown", func(m apitypes.Migration) bool { return len(m.OldBroker.NodesDown) == 1 }).OldBroker.NodesDown[0]
}

func (o *operator) expectRefusedFinish() {
	o.t.Helper()
	node, c := o.awaitDeadNode(), o.begin("--finish")
	if code := c.wait(); code != 8 || !strings.Contains(c.output(), node) {
		o.t.Fatalf("--finish exited with %d, want a refusal that names %s:\n%s", code, node, c.output())
	}
}

// addLinks gives the old broker a shovel from the partner, a shovel to it, and a federated exchange. It
// returns a flow for each, which has no clients yet.
func (o *operator) addLinks() []*flow {
	old, partner := o.sites[oldSide], o.sites[partnerSide]
	old.put("cluster-name", `{"name":"east"}`)
	old.addVhost("news")
	partner.addVhost("/")
	partner.addVhost("news")
	linked := []*flow{
		{queue: &queue{vhost: "/", name: "in"}, sides: [2]side{partnerSide, oldSide}, first: consumer},
		{queue: &queue{vhost: "/", name: "out"}, sides: [2]side{oldSide, partnerSide}, first: publisher},
		{queue: &queue{vhost: "news", name: "federated"}, sides: [2]side{partnerSide, oldSide}, first: consumer},
	}
	for _, f := range linked {
		f.arguments, f.clients = quorum, [2]client{goPublisher, goConsumer}
		o.with(oldSide, f.vhost, f.declare)
		o.with(partnerSide, f.vhost, f.declare)
	}
	const shovel = `{"value":{"src-uri":%q,"src-queue":%q,"dest-uri":%q,"dest-exchange":"work","reconnect-delay":1}}`
	old.put("parameters/shovel/%2F/in", fmt.Sprintf(shovel, partner.urls(app, "/")[0], "in", "amqp://"))
	old.put("parameters/shovel/%2F/out", fmt.Sprintf(shovel, "amqp://", "out", partner.urls(app, "/")[0]))
	old.put("parameters/federation-upstream/news/far", fmt.Sprintf(`{"value":{"uri":%q,"reconnect-delay":1}}`, partner.urls(app, "news")[0]))
	old.put("policies/news/federate", `{"pattern":"^work$","apply-to":"exchanges","definition":{"federation-upstream":"far"}}`)
	wait.Within(o.t, patience, "the link's binding", func() error {
		return errorUnless(strings.Contains(partner.get("exchanges/news/work/bindings/source"), "federation: work"))
	})
	return linked
}

func (o *operator) startFlows(flows []*flow) {
	for _, f := range flows {
		o.flows = append(o.flows, f)
		o.start(f, publisher, f.sides[publisher])
		o.start(f, consumer, f.sides[consumer])
	}
	o.awaitFlow()
}

// checkLinks checks that only the new cluster has the links, and that they have passed every message.
// A link may repeat messages without a flag, so the ledger does not judge these flows further.
func (o *operator) checkLinks(linked []*flow, done apitypes.Migration) {
	o.t.Helper()
	leftOut := slices.DeleteFunc(done.LeftOut, func(text string) bool { return strings.Contains(text, "user 'guest'") }) // It migrates.
	if left := o.sites[oldSide].get("parameters"); strings.Contains(left, "uri") || len(done.Warnings)+len(leftOut) > 0 {
		o.t.Errorf("the finish warns of %q, and leaves out %q; the old broker has the parameters %s", done.Warnings, leftOut, left)
	}
	queues := o.sites[partnerSide].get("queues?columns=name")
	testsupport.ExpectText(o.t, "the partner's queues", queues, `east"`)
	if strings.Count(queues, "federation:") != 1 {
		o.t.Errorf("the partner has the queues %s, want one for federation", queues)
	}
	for _, f := range linked {
		f.stops[publisher]()
		wait.Within(o.t, patience, "all messages of "+f.name, func() error {
			if v := f.judge(0, false); slices.ContainsFunc(v.broken, func(text string) bool { return strings.Contains(text, "missing") }) {
				return fmt.Errorf("%s%q", systemtest.BrokenPromise, v.broken)
			}
			return nil
		})
		v := f.judge(0, false)
		o.note("%s: %d confirmed messages, %d extra copies", f.name, v.confirmed, v.extra)
	}
	o.flows = o.flows[:len(o.flows)-len(linked)]
}

// startResponder answers the requests in a queue of the old broker with their own bodies.
func (o *operator) startResponder() (stop func()) {
	o.with(oldSide, "/", (&queue{name: "requests", arguments: quorum}).declare)
	return keepConnected(o.t, o.sites[oldSide].urls(app, "/"), func(ctx context.Context, channel *amqp091.Channel) error {
		requests, err := channel.ConsumeWithContext(ctx, "requests", "", true, false, false, false, nil)
		if err != nil {
			return err
		}
		for d := range requests {
			err = errors.Join(channel.Publish("", d.ReplyTo, false, false, amqp091.Publishing{Body: d.Body, Type: "answer"}),
				channel.Publish("amq.topic", "event", false, false, amqp091.Publishing{Body: d.Body, Type: "event"}))
		}
		return err
	})
}

// startRequester connects a client with an exclusive queue to the new cluster. The function await repeats
// a request until the client has got an answer, and has heard the responder's event as a subscriber.
func (o *operator) startRequester() (await, stop func()) {
	connection, err := amqp091.Dial(o.sites[newSide].urls(app, "/")[0])
	must(o.t, err)
	channel, err := connection.Channel()
	must(o.t, err)
	_, err = channel.QueueDeclare("mine", false, false, true, false, nil)
	must(o.t, errors.Join(err, channel.QueueBind("mine", "event", "amq.topic", false, nil)))
	round := 0
	return func() {
		round++
		body, heard := fmt.Sprint(round), map[string]bool{}
		wait.Within(o.t, patience, "an answer and an event", func() error {
			must(o.t, channel.Publish("", "requests", false, false, amqp091.Publishing{Body: []byte(body), ReplyTo: "mine"}))
			for {
				d, got, err := channel.Get("mine", true)
				must(o.t, err)
				if !got {
					return errorUnless(heard["answer"] && heard["event"])
				}
				heard[d.Type] = heard[d.Type] || string(d.Body) == body
			}
		})
		o.note("the requester has an answer and an event")
	}, func() { must(o.t, connection.Close()) }
}
