package migration

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// addLinks lets the old broker, named east, shovel the queue "in" and federate the exchange "news" from a
// partner. Both lead to the queue "all".
func (s *sides) addLinks() (partner *broker.Broker) {
	partner, _ = bt.StartBroker(s.t, func(c *broker.Config) { c.Name, c.Groups = "partner", 1 })
	bt.Request(s.t, s.old, bt.Guest, "POST", "definitions", fmt.Sprintf(`{"global_parameters":[{"name":"cluster_name","value":"east"}],
		"queues":[{"vhost":"/","name":"all","durable":true}],"exchanges":[{"vhost":"/","name":"news","type":"fanout","durable":true}],
		"bindings":[{"vhost":"/","source":"news","destination":"all","destination_type":"queue"}],
		"policies":[{"vhost":"/","name":"p","pattern":"^news$","definition":{"federation-upstream":"far","max-length":9}}],
		"parameters":[{"vhost":"/","component":"federation-upstream","name":"far","value":{"uri":%q}},
		{"vhost":"/","component":"shovel","name":"in","value":{"src-uri":%[1]q,"src-queue":"in","dest-uri":"amqp://","dest-queue":"all"}}]}`,
		"amqp://guest:guest@"+partner.AMQPAddr().String()), 200, 204)
	awaitLinks(s.t, s.old, "news running, in running")
	return partner
}

func awaitLinks(t *testing.T, b *broker.Broker, want string) {
	t.Helper()
	wait.Until(t, "the links "+want, func() error {
		var got []string
		for _, l := range bt.Get[[]apitypes.Link](t, b, "links") {
			if l.Kind != apitypes.LinkMigration {
				got = append(got, l.Name+" "+l.State)
			}
		}
		if strings.Join(got, ", ") != want {
			return fmt.Errorf("the links are %q", got)
		}
		return nil
	})
}

func TestLinksRunOnTheSideThatStays(t *testing.T) {
	t.Parallel()
	for _, end := range []string{"finish", "cancel"} {
		t.Run(end, func(t *testing.T) {
			t.Parallel()
			var data string
			s := startSides(t, func(c *broker.Config) { data = c.Data })
			partner := s.addLinks()
			var late *amqp091.Connection // This client holds the finish up after the handover.
			s.finishWith(func() { late = bt.Dial(t, s.old.AMQPAddr().String()) })
			awaitLinks(t, s.old, "")
			awaitLinks(t, s.here, "news running")
			bt.StopBroker(t, s.here)
			s.here, _ = bt.StartBroker(t, func(c *broker.Config) { c.Data, c.Groups = data, 1 })

			stays, leaves := s.old, s.here
			if end == "cancel" {
				bt.Request(t, s.here, bt.Guest, "DELETE", "migration", "", 202, 204)
			} else {
				stays, leaves = leaves, stays
				bt.Must(t, late.Close())
				if done := s.awaitStep(apitypes.StepDone); len(done.LeftOut) > 0 || strings.Contains(fmt.Sprint(done.Warnings), "still") {
					t.Errorf("the finish leaves out %q, and warns of %q; want a clean end", done.LeftOut, done.Warnings)
				}
			}
			awaitLinks(t, stays, "news running, in running")
			awaitLinks(t, leaves, "")
			wait.For(t, "one queue at the upstream", func() bool {
				return slices.EqualFunc(bt.Get[[]apitypes.Queue](t, partner, "queues"), []string{"federation: news -> east", "in"},
					func(q apitypes.Queue, name string) bool { return q.Name == name })
			})
			far, arrived := bt.NewClient(t, partner), bt.NewClient(t, stays).Subscribe("all")
			far.Send("news", "", amqp091.Publishing{Body: []byte("federated")})
			expectDelivery(t, arrived, "federated", "")
			far.Send("", "in", amqp091.Publishing{Body: []byte("shovelled")})
			expectDelivery(t, arrived, "shovelled", "all")
		})
	}
}

func TestAnOldLinkStopsOnlyAfterItHasEmptiedItsUpstreamQueue(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	partner := s.addLinks()
	// The full queue refuses the link's messages, so the upstream queue keeps those beyond the prefetch.
	bt.Request(t, s.old, bt.Guest, "PUT", "policies/%2f/full",
		`{"pattern":"^all$","definition":{"max-length":0,"overflow":"reject-publish"}}`, 201)
	bt.NewClient(t, partner).PublishAll("news", "", make([]amqp091.Publishing, 1003)...)
	s.start()
	s.awaitStep(apitypes.StepReady)
	s.request("finish")
	s.await("a wait for the upstream queue", func(m apitypes.Migration) bool { return strings.Contains(m.Waiting, "still has 3 messages") })
	s.request("finish?force=true")
	testsupport.ExpectText(t, "the warnings", fmt.Sprint(s.awaitStep(apitypes.StepDone).Warnings), "federation: news -> east")
	awaitLinks(t, s.old, "news running")
	if bt.Queue(t, partner, "federation: news -> east").Ready != 3 {
		t.Error(bt.BrokenPromise + "the upstream queue has lost its 3 waiting messages")
	}
}

func TestTheFinishRefusesALinkThatItCannotTakeOver(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	s.addLinks()
	api := s.playAPI()
	api.Store("/api/connections", `[{"name":"<rabbit@a.1.2.0>","vhost":"/","user":"none"}]`)
	api.Store("/api/definitions", `{"vhosts":[{"name":"/"}],
		"parameters":[{"vhost":"/","component":"federation-upstream","name":"far","value":{"uri":"amqp:///other"}}]}`)
	s.start()
	s.awaitStep(apitypes.StepReady)
	testsupport.ExpectText(t, "the refusal", bt.Request(t, s.here, bt.Guest, "POST", "migration/finish", "", 409), "another vhost")
}

func TestTheFinishLeavesAShovelThatReadsAnExchange(t *testing.T) {
	t.Parallel()
	for name, count := range map[string]string{"endless": `"never"`, "counted": "100"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startSides(t)
			bt.Request(t, s.old, bt.Guest, "PUT", "parameters/shovel/%2f/tap", `{"value":{"src-uri":"amqp://","src-exchange":"amq.fanout",
				"dest-uri":"amqp://","dest-queue":"b","src-delete-after":`+count+`}}`, 201)
			awaitLinks(t, s.old, "tap running")
			report := bt.Request(t, s.here, bt.Guest, "POST", "migration/look", s.body(), 200)
			testsupport.ExpectText(t, "the report", report, "the finish refuses while it runs")
			s.start()
			s.awaitStep(apitypes.StepReady)
			testsupport.ExpectText(t, "the refusal", bt.Request(t, s.here, bt.Guest, "POST", "migration/finish", "", 409), "durable queue")
			s.request("finish?force=true")
			testsupport.ExpectText(t, "the warnings", fmt.Sprint(s.awaitStep(apitypes.StepDone).Warnings), "the old broker still runs it")
			awaitLinks(t, s.old, "tap running")
		})
	}
}

func TestASecondCancelKeepsTheLinksThatTheOldBrokerCannotTakeBack(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	s.addLinks()
	s.finishWith(func() { bt.Dial(t, s.old.AMQPAddr().String()) })
	s.await("a wait for the client", func(m apitypes.Migration) bool { return strings.Contains(m.Waiting, "1 client") })
	awaitLinks(t, s.old, "")
	bt.StopBroker(t, s.old)
	var first sync.WaitGroup // The first request waits for some seconds.
	defer first.Wait()
	first.Go(func() { bt.Request(t, s.here, bt.Guest, "DELETE", "migration", "", 202, 204) })
	s.await("the advice", func(m apitypes.Migration) bool { return strings.Contains(m.Problem, "cancel again") })
	bt.Request(t, s.here, bt.Guest, "DELETE", "migration", "", 204)
	awaitLinks(t, s.here, "news running, in stopped")
	bt.Request(t, s.here, bt.Guest, "DELETE", "shovels/vhost/%2f/in/restart", "", 204)
	awaitLinks(t, s.here, "news running, in running")
}

func TestALeakedConnectionOfADeletedLinkIsNoClient(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	s.addLinks()
	api := s.playAPI()
	const direct = `{"vhost":"/","type":"direct","user_provided_name":%q}`
	leaked := fmt.Sprintf(direct, "Federation link (upstream: far, policy: p)")
	api.Store("/api/connections", "["+leaked+","+fmt.Sprintf(direct, "Shovel later")+"]")
	s.start()
	s.awaitStep(apitypes.StepReady)
	s.request("finish")
	s.await("a wait for the other link alone", func(m apitypes.Migration) bool {
		return len(m.Clients) == 1 && m.Clients[0].Name == "Shovel later"
	})
	api.Store("/api/connections", "["+leaked+"]")
	s.awaitStep(apitypes.StepDone)
}

func TestShovelsThatWouldCircleOrCountAgainArriveStopped(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	for name, value := range map[string]string{
		"circle":  `"src-queue":"q","dest-queue":"q","dest-uri":"amqp://guest:guest@` + s.here.AMQPAddr().String() + `"`,
		"counted": `"src-queue":"a","src-delete-after":100,"dest-queue":"b","dest-uri":"amqp://"`,
	} {
		bt.Request(t, s.old, bt.Guest, "PUT", "parameters/shovel/%2f/"+name, `{"value":{"src-uri":"amqp://",`+value+`}}`, 201)
	}
	awaitLinks(t, s.old, "circle running, counted running")
	report := bt.Request(t, s.here, bt.Guest, "POST", "migration/look", s.body(), 200)
	testsupport.ExpectText(t, "the report", report, "one of its ends is this cluster")
	testsupport.ExpectText(t, "the report", report, "would begin again")
	s.start()
	s.awaitStep(apitypes.StepReady)
	s.request("finish")
	s.awaitStep(apitypes.StepDone)
	awaitLinks(t, s.old, "")
	var owners []string
	for _, l := range bt.Get[[]apitypes.Link](t, s.here, "links") {
		if l.Kind == apitypes.LinkShovel {
			owners = append(owners, l.Owner)
		}
	}
	if !slices.Equal(owners, []string{"", ""}) {
		t.Errorf("the shovels have the owners %q, want two shovels without one", owners)
	}
}
