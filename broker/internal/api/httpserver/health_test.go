package httpserver

import (
	"context"
	"errors"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func TestHealthChecksSayWhatIsWrong(t *testing.T) {
	f := newFake()
	s := newServer(f)
	for i := range f.groups {
		f.groups[i].Members = []string{"b1", "b2", "b3"}
	}
	check := func(path string, code int, want string) {
		t.Helper()
		if w := serve(s, request("GET", "/api/"+path)); w.Code != code || !strings.Contains(w.Body.String(), want) {
			t.Errorf("GET %s = %d %s, want %d with %s", path, w.Code, w.Body, code, want)
		}
	}
	const checks = "health/checks/"
	check(checks+"alarms", 200, `{"status":"ok"}`)
	check(checks+"port-listener/5672", 200, `{"port":5672,"status":"ok"}`)
	check(checks+"port-listener/5671", 503, `"missing":5671,"ports":[5672]`)
	check(checks+"protocol-listener/amqp091", 200, `"protocol":"amqp"`)
	check(checks+"protocol-listener/web-stomp", 503, `"missing":"web-stomp"`)
	check(checks+"protocol-listener/stomp,amqp", 503, `"missing":"stomp"`)
	f.node.Listeners = append(f.node.Listeners, apitypes.Listener{Protocol: "http/web-mqtt"})
	check(checks+"protocol-listener/web-mqtt", 200, `"protocol":"http/web-mqtt"`)
	check(checks+"protocol-listener/amqp,web-mqtt", 200, `"protocols":["amqp","http/web-mqtt"]`)
	f.node.Listeners = f.node.Listeners[:len(f.node.Listeners)-1]
	check(checks+"protocol-listener/amqps", 503, `"missing":"amqps","protocols":["amqp"]`)
	check(checks+"certificate-expiration/1/months", 200, "ok")
	check(checks+"certificate-expiration/1/Months", 200, "ok")
	check(checks+"certificate-expiration/1/ages", 400, "bad_request")
	check(checks+"certificate-expiration/x/days", 400, "bad_request")
	check(checks+"port-listener/x", 400, "bad_request")
	check(checks+"is-in-service", 200, "ok")
	check(checks+"below-node-connection-limit", 200, `{"connections":1,"limit":0,"status":"ok"}`)
	f.node.SocketsTotal = 1
	check(checks+"below-node-connection-limit", 503, `{"connections":1,"limit":1,"reason":"`)
	check("vhost-limits/%2f", 200, "[]")
	check("vhost-limits/none", 404, "")
	check("users/without-permissions", 200, "[")

	// b3 is down, so there is no majority without b1.
	check(checks+"node-is-quorum-critical", 503, `"queues":[{"members":["b1","b2","b3"],"name":"group 0"}`)
	f.cluster.Brokers[2].Running = true
	check(checks+"node-is-quorum-critical", 200, "ok")

	f.cluster.Brokers[0].Alarm = "low on memory & disk"
	check(checks+"alarms", 503, `"alarms":[{"node":"b2","resource":"memory"},{"node":"b2","resource":"disk"}]`)
	check(checks+"local-alarms", 200, "ok")
	f.node.CertificateEnds = time.Now().AddDate(0, 0, 20)
	check(checks+"certificate-expiration/2/weeks", 200, "ok")
	check(checks+"certificate-expiration/1/months", 503, `"expired":[{"expires_on":"`)
	f.groups[0].Leader = ""
	check(checks+"quorum-queues-without-elected-leaders/all-vhosts", 503, `"name":"group 1"`)
	f.ready = apitypes.WithKind(apitypes.KindStarting, errors.New("the broker starts"))
	check(checks+"is-in-service", 503, `"kind":"starting","reason":"the broker starts"`)
}

func TestTheCheckOfANodeAsksThatBroker(t *testing.T) {
	f, other := newFake(), newFake()
	other.node.Name = "b2"
	f.others = map[string]*Server{"b2": newServer(other)}
	s := newServer(f)
	play(t, s, "guest", []exchange{
		{"GET", "healthchecks/node/b1", "", 200, `{"status":"ok"}`},
		{"GET", "healthchecks/node/b2", "", 200, `{"status":"ok"}`},
		{"GET", "healthchecks/node/b3", "", 503, `{"reason":"the broker b3 does not answer","status":"failed"}`},
	})
	other.cluster.Brokers[0].Alarm = "low on memory & disk"
	play(t, s, "guest", []exchange{{"GET", "healthchecks/node/b2", "", 503, `{"node":"b2","resource":"memory"}`}})
}

func TestHealthChecksNeedNoLoginWhereRabbitMQNeedsNone(t *testing.T) {
	f := newFake()
	s := newServer(f)
	s.config.PathPrefix = "/mq"
	const ready = "/api/health/checks/ready-to-serve-clients"
	for _, path := range []string{"/", "/api", "/api/", "/api/index.html", "/cli/", "/api/version", "/api/health/checks/is-in-service", ready} {
		for _, method := range []string{"GET", "HEAD"} {
			expectStatus(t, method+" "+path, serve(s, httptest.NewRequest(method, path, nil)), 200)
			expectStatus(t, method+" /mq"+path, serve(s, httptest.NewRequest(method, "/mq"+path, nil)), 200)
		}
	}
	r := request("GET", "/")
	r.SetBasicAuth("guest", "wrong")
	expectStatus(t, "/ with a wrong password", serve(s, r), 200)
	f.ready = errors.New("the broker starts")
	expectStatus(t, "a broker that is not ready", serve(s, httptest.NewRequest("GET", ready, nil)), 503)
}

func TestTheChecksOfReadinessNameTheKind(t *testing.T) {
	f := newFake()
	f.ready = apitypes.WithKind(apitypes.KindNoMajority, errors.New("b1 is partitioned"))
	w := httptest.NewRecorder()
	newServer(f).Handler().ServeHTTP(w, httptest.NewRequest("GET", "/readyz", nil))
	if kind := w.Header().Get("X-Error-Kind"); w.Code != 503 || kind != "no_majority" || w.Body.String() != "b1 is partitioned\n" {
		t.Errorf("/readyz answered %d %q with the kind %q, want 503, the reason and no_majority", w.Code, w.Body, kind)
	}
}

// timedOut returns the body of the answer to a request that has taken too long.
func timedOut(t *testing.T, f *fakeSource) string {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	w := httptest.NewRecorder()
	newServer(f).answerFailure(ctx, w, ctx.Err())
	return w.Body.String()
}

func TestOnlyAnAlarmThatBlocksThisBrokerIsBlamed(t *testing.T) {
	for _, c := range []struct {
		broker            string
		sitsOut, isBlamed bool
	}{{"b2", false, true}, {"b2", true, false}, {"b1", true, true}} {
		f := newFake()
		f.cluster.Brokers = []apitypes.Broker{{Name: c.broker, Alarm: apitypes.LowOnDisk, Health: &apitypes.Health{SitsOut: c.sitsOut}}}
		if body := timedOut(t, f); strings.Contains(body, `"kind":"alarm"`) != c.isBlamed {
			t.Errorf("%+v: b1 answered %s", c, body)
		}
		if w := serve(newServer(f), request("GET", "/api/health/checks/alarms")); (w.Code == 503) != c.isBlamed {
			t.Errorf("%+v: b1's check of the alarms answered %d", c, w.Code)
		}
	}
}

func TestAStalledBrokerNamesItsStallInErrors(t *testing.T) {
	f := newFake()
	f.ready = apitypes.WithKind(apitypes.KindStalled, errors.New("b1 is stalled"))
	login := httptest.NewRecorder()
	newServer(f).refuseLogin(login, request("GET", "/api/overview"), "guest", apitypes.NotReady("too slow"))
	for _, body := range []string{timedOut(t, f), login.Body.String()} {
		if want := `b1 is stalled","kind":"stalled"`; !strings.Contains(body, want) {
			t.Errorf("the answer is %s, want %s in it", body, want)
		}
	}
}

func TestTheCheckOfAStalledBrokerFails(t *testing.T) {
	f := newFake()
	f.ready = apitypes.WithKind(apitypes.KindStalled, errors.New("b1 is stalled"))
	if w := serve(newServer(f), request("GET", "/api/healthchecks/node/b1")); w.Code != 503 || !strings.Contains(w.Body.String(), "b1 is stalled") {
		t.Errorf("the check answered %d %s, want 503 and the stall", w.Code, w.Body)
	}
}
