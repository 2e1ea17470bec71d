package httpserver

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func TestTheClusterAsOneBrokerSeesIt(t *testing.T) {
	v := get[apitypes.Cluster](t, newServer(newFake()), "/api/cluster")
	if v.Name != "b1" || v.AckQuorum != "majority" || v.PromotionsTotal != 2 || v.PromotionsUnclean != 1 {
		t.Errorf("cluster: %+v, want b1, majority, and 1 of 2 promotions unclean", v)
	}
	var brokers []string
	for _, b := range v.Brokers {
		brokers = append(brokers, fmt.Sprint(b.Name, " ", b.Running))
	}
	if got := strings.Join(brokers, ", "); got != "b1 true, b2 true, b3 false" {
		t.Errorf("brokers: %s, want b1 and b2 up, b3 down", got)
	}
	if len(v.Groups) != 2 || v.Groups[0].Kind != "topology" || v.Groups[1].Kind != "queues" {
		t.Fatalf("groups: %+v, want the topology and one queue group", v.Groups)
	}
	led, followed := v.Groups[0], v.Groups[1]
	if led.Leader != "b1" || len(led.Mirrors) != 2 || led.Mirrors[0] != (apitypes.Mirror{Name: "b2", Match: 10, Lag: 1, Heard: true}) || !led.Mirrors[1].Behind {
		t.Errorf("group 0: %+v, want leader b1, b2 lagging by 1 and the other mirror behind", led)
	}
	if followed.Leader != "b2" || followed.Role != "follower" || followed.Lag != 3 || followed.Last != 7 || followed.Mirrors == nil || len(followed.Mirrors) != 0 {
		t.Errorf("group 1: %+v, want a follower of b2 at index 7 with lag 3 and an empty list of mirrors", followed)
	}
	newest := v.Promotions[0]
	if newest.Group != 1 || newest.Clean || newest.Reason != "gone" || newest.Leaderless != 12.5 || newest.Positions[0] != (apitypes.Position{Broker: "b2", Term: 3, Index: 7, Promise: true}) {
		t.Errorf("newest promotion: %+v, want the fake's unclean promotion in group 1", newest)
	}
}

func TestTransfer(t *testing.T) {
	for _, c := range []struct {
		what, body string
		err        error
		code       int
		answer     string
	}{
		{"successful transfer", `{"group": 0, "to": "b2"}`, nil, 200, `{"group":0,"leader":"b2"}`},
		{"unknown group", `{"group": 9, "to": "b2"}`, apitypes.NotFound("no group 9"), 404, `"reason":"no group 9"`},
		{"target broker is down", `{"group": 1, "to": "b3"}`, apitypes.Refused("b3 is not alive"), 409, `"reason":"b3 is not alive"`},
		{"timeout", `{"group": 1, "to": "b3"}`, errors.New("b3 did not take over"), 503, "b3 did not take over"},
		{"body is not JSON", `group 1`, nil, 400, "bad_request"},
		{"no group given", `{"to": "b3"}`, nil, 400, "NUMBER"},
	} {
		f := newFake()
		f.transferError = c.err
		r := request(http.MethodPost, "/api/cluster/transfer")
		r = withBody(r, c.body)
		w := serve(newServer(f), r)
		if got := body(w); w.Code != c.code || !strings.Contains(got, c.answer) {
			t.Errorf("%s: %d %s, want %d %s", c.what, w.Code, got, c.code, c.answer)
		}
		if asked := len(f.transferred) > 0; asked != (c.code != 400) {
			t.Errorf("%s: the Source received the transfers %q, want one for a valid request and none otherwise", c.what, f.transferred)
		}
	}
}

func TestChangesOfTheCluster(t *testing.T) {
	const b3 = `{"broker": "b3"}`
	for _, c := range []struct {
		what, body string
		err        error
		code       int
		answer     string
		asked      string
	}{
		{"replace", b3, nil, 200, `{"broker":"b3"}`, "replace b3"},
		{"replace", `{"broker": "b9"}`, apitypes.NotFound("there is no other broker \"b9\""), 404, `there is no other broker`, "replace b9"},
		{"replace", b3, apitypes.Refused("b3 has its data"), 409, `"reason":"b3 has its data"`, "replace b3"},
		{"replace", b3, errors.New("b3 is not a member yet"), 503, "not a member yet", "replace b3"},
		{"recover", `{"force": true, "brokers": ["b3"]}`, nil, 200, `"given_up":["b3"]`, "recover true"},
		{"recover", `{}`, apitypes.Refused("start b3"), 409, `"reason":"start b3"`, "recover false"},
		{"replace", `{}`, nil, 400, "NAME", ""},
		{"drain", b3, nil, 200, `{"broker":"b3"}`, "drain b3"},
		{"spread", `{}`, nil, 200, `{}`, "spread"},
		{"undrain", b3, nil, 200, `{"broker":"b3"}`, "undrain b3"},
		{"remove", b3, nil, 200, `{"broker":"b3"}`, "remove b3"},
		{"remove", b3, apitypes.Refused("it would lose q1"), 409, `"reason":"it would lose q1"`, "remove b3"},
		{"remove", "b3", nil, 400, "not_json", ""},
		{"settings", `{"copies": 3, "groups": 5}`, nil, 200, `{"copies":3,"groups":5}`, "resize 3 5"},
		{"settings", `{"copies": 3}`, nil, 200, `{"copies":3}`, "resize 3 0"},
		{"settings", `{"groups": 5}`, apitypes.Refused("5 queue groups"), 409, `5 queue groups`, "resize 0 5"},
		{"settings", `{"copies": 3, "groups": 0}`, nil, 400, "each number must be at least 1", ""},
		{"settings", `{"copies": -1}`, nil, 400, "each number must be at least 1", ""},
		{"settings", `{"copies": "3"}`, nil, 400, "copies", ""},
		{"settings", `{}`, nil, 400, "NUMBER", ""},
		{"place", `{"group": 2, "brokers": ["b3", "b1"]}`, nil, 200, `{"group":2,"brokers":["b3","b1"]}`, "place 2 [b3 b1]"},
		{"place", `{"group": 2, "brokers": []}`, nil, 200, `{"group":2,"brokers":[]}`, "place 2 []"},
		{"place", `{"group": 2}`, nil, 400, "BROKER", ""},
		{"move", `{"vhost": "/", "queue": "orders", "group": 3}`, nil, 200, `{"vhost":"/","queue":"orders","group":3}`, "move / orders 3"},
		{"move", `{"vhost": "/", "queue": "orders"}`, nil, 400, "NUMBER", ""},
		{"open", `{"backbone": "h:1", "cluster_secret": "s", "copies": 5}`, nil, 200, `{"backbone":"h:1","copies":5}`, "open {h:1 s 5 0}"},
		{"open", `{"backbone": "h:1"}`, nil, 400, "cluster_secret", ""},
		{"place", `{"brokers": ["b3"]}`, nil, 400, "NUMBER", ""},
	} {
		f := newFake()
		f.changeError = c.err
		w := serve(newServer(f), withBody(request(http.MethodPost, "/api/cluster/"+c.what), c.body))
		if got := body(w); w.Code != c.code || !strings.Contains(got, c.answer) || strings.Join(f.changed, ", ") != c.asked {
			t.Errorf("%s %s: response %d %s, changes requested from the source %q; want %d %s and %q", c.what, c.body, w.Code, got, f.changed, c.code, c.answer, c.asked)
		}
	}
}

func TestClusterShowsRebalancingProgress(t *testing.T) {
	f := newFake()
	f.cluster.Brokers[2].State, f.cluster.Brokers[2].Leaves = "draining", true
	f.groups[0].Rebalance, f.cluster.RebalancesLeft = &apitypes.Rebalance{From: []string{"b3"}, To: []string{}}, 4
	first, third := &f.cluster.Brokers[1], &f.cluster.Brokers[2]
	first.Replicas, first.ReplicasAhead, first.Leads, third.Replicas, third.MayStop = 2, 3, 1, 1, true
	v := get[apitypes.Cluster](t, newServer(f), "/api/cluster")
	if b1, b3 := v.Brokers[0], v.Brokers[2]; b1.Replicas != 2 || b1.ReplicasAhead != 3 || b1.Leads != 1 || b1.MayStop || b3.Replicas != 1 || !b3.MayStop || !b3.Leaves {
		t.Errorf("brokers: %+v, want the fake's counts of copies and leaderships, with b3 leaving and allowed to stop", v.Brokers)
	}
	if m := v.Groups[1].Rebalance; v.RebalancesLeft != 4 || v.Groups[0].Rebalance != nil || m == nil || len(m.From) != 1 || m.From[0] != "b3" || m.To == nil || len(m.To) != 0 {
		t.Errorf("%d rebalances remain and the groups are %+v; want 4 remaining, and only group 1 leaving b3", v.RebalancesLeft, v.Groups)
	}
}

func TestLeadershipTransferRequiresAdministrator(t *testing.T) {
	f := newFake()
	r := withBody(request(http.MethodPost, "/api/cluster/transfer"), `{"group": 0, "to": "b2"}`)
	r.SetBasicAuth("admin", "secret") // Despite its name, this user is not an administrator.
	if w := serve(newServer(f), r); w.Code != 401 || len(f.transferred) > 0 {
		t.Errorf("got %d %s and the transfers %q, want 401 and none", w.Code, w.Body, f.transferred)
	}
	expectStatus(t, "GET", serve(newServer(f), request(http.MethodGet, "/api/cluster/transfer")), 405)
}

func withBody(r *http.Request, text string) *http.Request {
	r.Body = io.NopCloser(strings.NewReader(text))
	return r
}
