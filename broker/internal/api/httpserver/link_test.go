package httpserver

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

func plannedShovel(name, broker string) apitypes.Link {
	return apitypes.Link{
		Vhost: "/", Kind: apitypes.LinkShovel, Name: name, Node: broker, Owner: "guest", State: apitypes.LinkStarting,
		Source: apitypes.LinkEnd{URI: "amqp://", Protocol: "amqp091", Queue: "from"}, Destination: apitypes.LinkEnd{URI: "amqp://", Exchange: "to"},
	}
}

func inState(l apitypes.Link, state, reason string) apitypes.Link {
	l.State, l.Reason, l.Since = state, reason, time.Date(2001, 2, 3, 4, 5, 6, 0, time.UTC)
	return l
}

func TestEachLinkShowsTheStatusFromItsOwnBroker(t *testing.T) {
	s, fakes := brokersOf()
	here, there, silent, moved := plannedShovel("a", "b1"), plannedShovel("b", "b2"), plannedShovel("c", "b3"), plannedShovel("d", "b2")
	old := inState(plannedShovel("e", ""), apitypes.LinkStopped, "no owner")
	fakes[0].planned = []apitypes.Link{old, plannedShovel("f", "gone"), here, there, silent, moved}
	fakes[0].running = []apitypes.Link{inState(here, apitypes.LinkRunning, ""), inState(plannedShovel("d", "b1"), apitypes.LinkRunning, "")}
	fakes[1].running = []apitypes.Link{inState(there, apitypes.LinkTerminated, "login refused")}
	fakes[0].others["b3"] = nil
	var got []string
	for _, l := range get[[]apitypes.Link](t, s, "/api/links") {
		got = append(got, l.Name+" "+l.State)
	}
	if want := []string{"a running", "b terminated", "c unknown", "d starting", "e stopped", "f unknown"}; !slices.Equal(got, want) {
		t.Errorf("the links are %q, want %q", got, want)
	}
	play(t, s, "guest", []exchange{
		{"GET", "shovels/vhost/%2f/a", "", 200, `{"node":"b1","timestamp":"2001-02-03 04:05:06","vhost":"/","name":"a","type":"dynamic","state":"running",` +
			`"src_uri":"amqp://","src_protocol":"amqp091","src_queue":"from","dest_uri":"amqp://","dest_exchange":"to","forwarded":0}`},
		{"GET", "shovels/vhost/%2f/b", "", 200, `"state":"terminated","reason":"login refused"}`},
		{"GET", "shovels/%2f", "", 200, `"name":"c","type":"dynamic","state":"terminated","reason":"its broker b3 does not answer"`},
		{"GET", "shovels/vhost/%2f/none", "", 404, nothing},
		{"GET", "links/none", "", 404, nothing},
		{"GET", "federation-links", "", 200, "[]"},
		{"GET", "health/checks/links", "", 503, "login refused"},
		{"GET", "health/checks/ready-to-serve-clients", "", 200, "ok"},
	})
	fakes[0].planned = []apitypes.Link{here, moved}
	play(t, s, "guest", []exchange{{"GET", "health/checks/links/%2f", "", 200, "ok"}})
}

func TestAHiddenLinkFailsTheHealthCheck(t *testing.T) {
	for _, hidden := range []apitypes.Link{{Static: true}, {Vhost: "other"}} {
		f := newFake()
		f.addUser("monitoring", "monitoring", "/")
		hidden.Kind, hidden.Name, hidden.State = apitypes.LinkShovel, "secret", apitypes.LinkStopped
		f.planned = []apitypes.Link{hidden}
		play(t, newServer(f), "monitoring", []exchange{
			{"GET", "health/checks/links", "", 503, `"links":[]`},
			{"GET", "health/checks/links/%2f", "", 200, "ok"},
		})
	}
}

func TestLinkRoutesCheckUserRights(t *testing.T) {
	f := newFake()
	for _, tag := range []string{"management", "monitoring", "policymaker"} {
		f.addUser(tag, tag, "/")
	}
	federated := apitypes.Link{Vhost: "/", Kind: apitypes.LinkExchange, Name: "x", Upstream: "north", Node: f.node.Name, Owner: "guest"}
	elsewhere := plannedShovel("secret", "")
	elsewhere.Vhost = "other"
	f.planned = []apitypes.Link{plannedShovel("s", ""), federated, elsewhere}
	f.running = []apitypes.Link{inState(federated, apitypes.LinkTerminated, "no such exchange")}
	s, restart := newServer(f), "federation-links/vhost/%2f/"+federated.FederationID()+"/any/restart"
	play(t, s, "management", []exchange{
		{"GET", "links?columns=name", "", 200, "[]"},
		{"GET", "federation-links/%2f?columns=type", "", 200, "[]"},
		{"GET", "health/checks/links", "", 401, "Not monitor user"},
		{"POST", "links/%2f/shovel/s/restart", "", 401, "Not policymaker user"},
	})
	play(t, s, "monitoring", []exchange{
		{"GET", "links?columns=name", "", 200, `[{"name":"x"},{"name":"s"}]`},
		{"GET", "links/other", "", 401, "access virtual host"},
		{"GET", "federation-links/state/down", "", 200, `"status":"error","error":"no such exchange"`},
		{"DELETE", "shovels/vhost/%2f/s/restart", "", 401, "Not policymaker user"},
		{"DELETE", restart, "", 401, "Not policymaker user"},
	})
	play(t, s, "policymaker", []exchange{
		{"DELETE", "shovels/vhost/%2f/s/restart", "", 204, ""},
		{"DELETE", restart, "", 204, ""},
		{"POST", "links/%2f/exchange/x/restart?upstream=south", "", 404, nothing},
		{"POST", "links/%2f/exchange/x/restart?upstream=north", "", 204, ""},
		{"POST", "links/other/shovel/secret/restart", "", 401, "access virtual host"},
		{"PUT", "parameters/mirrormq-move/%2f/m", `{"value":{}}`, 400, "moves may not be set"},
	})
	if want := []string{"s by policymaker", "x by policymaker", "x by policymaker"}; !slices.Equal(f.restarted, want) {
		t.Errorf("the restarts are %q, want %q", f.restarted, want)
	}
}

func TestMetricsShowLinks(t *testing.T) {
	f := newFake()
	up := inState(plannedShovel("up", "b1"), apitypes.LinkRunning, "")
	up.Passed = 7
	f.running = []apitypes.Link{up, inState(plannedShovel("down", "b1"), apitypes.LinkTerminated, "refused")}
	got := body(serve(newServer(f), request("GET", "/metrics")))
	for _, want := range []string{
		"mirrormq_links 2", "mirrormq_links_down 1",
		`mirrormq_link_up{kind="shovel",name="up",upstream="",vhost="/"} 1`, `mirrormq_link_up{kind="shovel",name="down",upstream="",vhost="/"} 0`,
		`mirrormq_link_messages_total{kind="shovel",name="up",upstream="",vhost="/"} 7`,
	} {
		if !strings.Contains(got, want+"\n") {
			t.Errorf("the metrics lack the expected line %s", want)
		}
	}
}

func TestAUserWithTheOperatorsNameMovesWithItsOwnRights(t *testing.T) {
	f := newFake()
	f.addUser(users.Operator, "") // An older release has created the user.
	if _, status, err := newServer(f).MoveBatch(t.Context(), users.Operator, "/", apitypes.MoveRequest{Queue: "q"}); status != 401 {
		t.Errorf("the batch got %d, %v; want 401 for a user without tags", status, err)
	}
}
