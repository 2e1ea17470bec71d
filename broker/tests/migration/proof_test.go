package migration

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// playAPI puts a proxy before the old broker's API. The test can store an answer for a path at any time.
// The proxy lists connections as RabbitMQ does without statistics.
func (s *sides) playAPI() *sync.Map {
	var answers sync.Map
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.old.HTTPAddr().String()})
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if text, fixed := answers.Load(r.URL.Path); fixed {
			fmt.Fprint(w, text)
			return
		}
		if r.URL.Path == "/api/connections" {
			r.URL.RawQuery = "columns=name,vhost,user"
		}
		proxy.ServeHTTP(w, r)
	}))
	s.t.Cleanup(server.Close)
	s.source.API = "http://guest:guest@" + server.Listener.Addr().String()
	return &answers
}

func TestTheFinishRefusesWhileANodeOrAQueueIsDown(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	api := s.playAPI()
	bt.Must(t, fillOrders(t, s.old, 0).Close())
	api.Store("/api/nodes", `[{"name":"a","running":true},{"name":"b","running":false}]`)
	s.start()
	s.await("the dead node", func(m apitypes.Migration) bool {
		return slices.Equal(m.OldBroker.NodesDown, []string{"b"}) && strings.Contains(m.Problem, "node b") && m.Step == apitypes.StepDrain
	})
	testsupport.ExpectText(t, "the refusal", bt.Request(t, s.here, bt.Guest, "POST", "migration/finish", "", 409), "node b")

	api.Store("/api/queues", `[{"vhost":"/","name":"orders","state":"minority"}]`) // AMQP still answers 0.
	api.Delete("/api/nodes")
	testsupport.ExpectText(t, "the refusal", bt.Request(t, s.here, bt.Guest, "POST", "migration/finish", "", 409), "state minority")
	if limits := bt.Request(t, s.old, bt.Guest, "GET", "user-limits", "", 200); strings.Contains(limits, "guest") {
		t.Errorf("the old broker has the limits %s, want none", limits)
	}

	api.Store("/api/queues", `[{"vhost":"/","name":"orders","state":"running","messages":7,"messages_ready":0}]`)
	s.await("the held messages", func(m apitypes.Migration) bool { return strings.Contains(m.Waiting, "holds 7 messages") })
	s.request("finish?force=true")
	testsupport.ExpectText(t, "the warnings", strings.Join(s.awaitStep(apitypes.StepDone).Warnings, "\n"), "holds 7 messages")
}

func TestAnyBrokerFinishesAMigrationFromABrokerWithoutStatistics(t *testing.T) {
	t.Parallel()
	old, _ := bt.StartBroker(t, func(c *broker.Config) { c.Name, c.Groups = "old", 1 })
	cluster := bt.StartFormedCluster(t, 2, func(c *broker.Config) { c.HTTP, c.Groups = "127.0.0.1:0", 1 })
	s := &sides{t: t, old: old, here: cluster.Brokers[cluster.Running()[0]], source: sourceOf(old)}
	s.playAPI().Store("/api/definitions", `{"vhosts":[{"name":"/"}],"queues":[]}`)
	client := fillOrders(t, old, 3)
	s.here = cluster.Brokers[cluster.Others(s.start().Node)[0]]
	s.await("one client", func(m apitypes.Migration) bool {
		return m.ClientCount == 1 && len(m.Queues) == 1 && m.Queues[0].There == 3
	})
	bt.Must(t, client.Close())
	s.awaitStep(apitypes.StepReady)
	s.request("finish")
	s.awaitStep(apitypes.StepDone)
	expectOrders(t, s.here, 3)
}
