package mqtt

import (
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/testlogin"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

const (
	retainedPath     = "mqtt/retained/%2f"
	sessionsDeletion = "mqtt/deletion/sessions/%2f"
	retainedDeletion = "mqtt/deletion/retained/%2f"
)

func (b served) preview(path string) apitypes.MQTTPreview {
	b.t.Helper()
	return bt.Get[apitypes.MQTTPreview](b.t, b.Broker, path)
}

func deletionOf(targets []apitypes.MQTTTarget) string {
	body, _ := json.Marshal(apitypes.MQTTDeletion{Targets: targets})
	return string(body)
}

func (b served) expectDeleted(path string, p apitypes.MQTTPreview, want apitypes.MQTTDeleted) {
	b.t.Helper()
	var got apitypes.MQTTDeleted
	for targets := range slices.Chunk(p.Targets, apitypes.MaxMQTTTargets) {
		batch := bt.Decode[apitypes.MQTTDeleted](b.t, bt.Request(b.t, b.Broker, bt.Guest, "POST", path, deletionOf(targets), 200))
		got.Deleted += batch.Deleted
		got.Changed += batch.Changed
		got.Messages += batch.Messages
	}
	if got != want {
		b.t.Errorf("the deletion returned %+v, want %+v", got, want)
	}
}

// retain takes words of the form topic=payload.
func (b served) retain(words string) {
	b.t.Helper()
	c := b.clean()
	for word := range strings.FieldsSeq(words) {
		c.Publish("qos=1 retain=1 topic=" + strings.Replace(word, "=", " payload=", 1))
	}
	c.Disconnect()
}

// expectTopics compares a page of retained messages or branches with words of the form topic(below)=payload.
func (b served) expectTopics(as, query, want string) {
	b.t.Helper()
	type row struct {
		apitypes.MQTTBranch
		Payload string
	}
	var got []string
	for _, r := range bt.Decode[struct{ Items []row }](b.t, bt.Request(b.t, b.Broker, as, "GET", retainedPath+query, "", 200)).Items {
		if r.Below > 0 {
			r.Topic += fmt.Sprintf("(%d)", r.Below)
		}
		if r.Message != nil {
			r.Payload = r.Message.Payload
		}
		got = append(got, strings.TrimSuffix(r.Topic+"="+r.Payload, "="))
	}
	if strings.Join(got, " ") != want {
		b.t.Errorf("%s as %s: got %q, want %q", query, as, got, want)
	}
}

// expectCleanBacklog checks that each broker shows what only a clean session's own broker holds.
func expectCleanBacklog(t *testing.T, c *cluster) {
	slow := c.at(1).connect("clean=1 client=slow").Subscribe("news/#:1", "other:0")
	publisher := c.at(1).connect("clean=1 client=z")
	for range 14 { // That exceeds the window.
		publisher.Publish("topic=news/a qos=1")
	}
	for _, b := range []served{c.at(1), c.at(2)} {
		wait.For(t, "14 messages for the first session", func() bool {
			list := bt.Get[[]apitypes.MQTTSession](t, b.Broker, sessionsPath+"?sort=messages&sort_reverse=true")
			return len(list) == 2 && list[0].ClientID == "slow" && list[0].Messages == 14 && list[0].Subscriptions == 2
		})
		s := bt.Get[apitypes.MQTTSessionDetails](t, b.Broker, sessionsPath+"/slow")
		if fmt.Sprint(s.Filters) != "[{news/# 1} {other 0}]" || s.User != "guest" || s.Incomplete {
			t.Errorf("got %+v, want guest's two filters", s)
		}
		b.request("GET", "connections/"+url.PathEscape(s.Connection)+"/channels", "")
	}
	if s := bt.Get[apitypes.MQTTSession](t, c.at(2).Broker, sessionsPath+"/slow?own=true"); !s.Incomplete {
		t.Errorf("got %+v without the answer of its broker, want it marked as incomplete", s)
	}
	bt.Request(t, c.at(1).Broker, bt.Guest, "GET", "mqtt/connected", "", 404)
	slow.Socket.Close()
	publisher.Disconnect()
}

func TestADeletionSparesSessionsThatWereUsedAfterItsPreview(t *testing.T) {
	b := start(t)
	b.connect(persistent+"cam-1").Subscribe("t:1", "$share/alone/t:1", "$share/both/t:1").Disconnect()
	b.connect(persistent + "cam-2").Subscribe("u:1").Disconnect()
	b.connect(persistent + "cam-3").Disconnect()
	b.connect(persistent + "boiler").Subscribe("$share/both/t:1").Disconnect()
	b.awaitUnused(4)
	connected := b.connect(persistent + "cam-4")
	connected.Publish("topic=t qos=1")
	top := bt.Get[apitypes.MQTTOrigins](t, b.Broker, "mqtt/origins")
	if want := "{[{guest 5 4}] [{127.0.0.1 5 4}] [{cam- 4 3} {boiler 1 1}]}"; fmt.Sprint(top) != want {
		t.Errorf("got the origins %v, want %s", top, want)
	}
	for query, want := range map[string]int{"user=x": 0, "user=": 0, "address=127.0.0.2": 0, "name=OIL&user=guest": 1, "client_id=cam": 0} {
		if got := b.preview(sessionsDeletion + "?" + query); len(got.Targets) != want {
			t.Errorf("%s: got %+v, want %d targets", query, got, want)
		}
	}
	bt.ExpectAnswer(t, b.Broker, bt.Guest, "GET", sessionsPath+"?page=2&page_size=1&columns=client_id,messages", "", 200, `[{"client_id":"cam-1","messages":1}]`)
	p := b.preview(sessionsDeletion + "?stem=cam-")
	if len(p.Targets) != 3 || p.Spared != 1 || p.Messages != 2 {
		t.Errorf("got %+v, want 3 targets, 1 spared, and the messages of an own and of one shared queue", p)
	}

	b.connect(persistent+"cam-2", "present=1").Disconnect()
	b.connect(persistent+"cam-3", "present=1")
	b.awaitUnused(3)
	connected.Publish("topic=u qos=1 payload=kept")
	b.expectDeleted(sessionsDeletion, p, apitypes.MQTTDeleted{Deleted: 1, Changed: 2, Messages: 2})
	b.connect(persistent+"cam-1", "present=0")
	b.connect(persistent+"cam-2", "present=1").Receive("payload=kept")
	b.connect(persistent+"boiler", "present=1").Receive("topic=t")
}

func TestRetainedMessagesAreFoundAndDeletedUnlessTheyChange(t *testing.T) {
	b := start(t, settings("dots_separate_levels=false sparkplug=true"))
	b.retain("a=1 a/*=2 a/b=3 a/b/c=Wrong a-b=5 /x=6 spBv1.0/10.0.0.1/n=7")
	for query, want := range map[string]string{
		"/tree":                    "(1) a(3)=1 a-b=5 spBv1.0(1)",
		"/tree?page=2&page_size=3": "spBv1.0(1)",
		"/tree?under=/":            "/x=6",
		"/tree?under=a/":           "a/*=2 a/b(1)=3",
		"/tree?under=spBv1.0/":     "spBv1.0/10.0.0.1(1)",
		"?filter=a/%2b":            "a/*=2 a/b=3",
		"?filter=%2b/*":            "a/*=2",
		"?search=wRO":              "a/b/c=Wrong",
		"?search=0.1/":             "spBv1.0/10.0.0.1/n=7",
	} {
		b.expectTopics(bt.Guest, query, want)
	}
	for _, path := range []string{retainedDeletion, retainedPath + "?filter=a%23", retainedPath + "/tree?under=a", retainedPath + "/message?topic=%23"} {
		bt.Request(t, b.Broker, bt.Guest, "GET", path, "", 400)
	}
	b.retain("a/a=" + strings.Repeat("€", 400_000)) // It fills a commit.
	b.expectTopics(bt.Guest, "?filter=a/a", "a/a="+strings.Repeat("€", 66))
	p := b.preview(retainedDeletion + "?filter=a/%23")
	b.retain("a/b=changed a/new=8")
	b.expectDeleted(retainedDeletion, p, apitypes.MQTTDeleted{Deleted: 4, Changed: 1, Messages: 4})
	if got, want := fmt.Sprint(b.retainedTopics("a/#")), "map[a/b:true a/new:true]"; got != want {
		t.Errorf("a subscriber got %s, want %s", got, want)
	}
}

func TestAViewerSeesOnlyTheTopicsThatItMayRead(t *testing.T) {
	service := testlogin.NewService(t, testlogin.Shop)
	b := start(t, func(c *broker.Config) { c.Logins = service.Settings() })
	b.retain("m/a=1 m/b=2 secret/a=3 shop/a=4")
	b.connect(persistent+"c"+willOn("secret/will")).Subscribe("m/x:1", "$share/g/m/y:1", "secret/x:1")
	b.put("users/m", `{"password":"m","tags":"monitoring"}`)
	ask := func(method, path, body string, status int) string {
		t.Helper()
		return bt.Request(t, b.Broker, "m:m", method, path, body, status)
	}
	ask("GET", retainedPath, "", 401)
	b.put("permissions/%2f/m", `{"configure":".*","write":".*","read":"^q"}`)
	ask("GET", retainedPath, "", 401)
	b.put("permissions/%2f/m", bt.AllPermissions)
	bt.ExpectAnswer(t, b.Broker, "m:m", "GET", sessionsPath+"/c", "", 200, "secret/will")
	b.put("topic-permissions/%2f/m", `{"exchange":"amq.topic","write":"a$","read":"^{username}[.]"}`)
	b.expectTopics("m:m", "/tree", "m(2)")
	b.expectTopics("m:m", "?search=3", "")
	ask("GET", retainedPath+"/message?topic=secret/a", "", 404)
	if s := ask("GET", sessionsPath+"/c", "", 200); strings.Contains(s, "secret") || !strings.Contains(s, "$share/g/m/y") {
		t.Errorf("got %s, want only the filters below m", s)
	}
	for _, topic := range []string{"m/b", "secret/a"} {
		ask("POST", retainedDeletion, deletionOf(b.preview(retainedDeletion+"?filter="+topic).Targets), 401)
	}
	p := bt.Decode[apitypes.MQTTPreview](t, ask("GET", retainedDeletion+"?filter=%23", "", 200))
	ask("POST", retainedDeletion, deletionOf(p.Targets), 200)
	b.expectTopics(bt.Guest, "", "m/b=2 secret/a=3 shop/a=4")

	b.expectTopics("shop:secret", "", "shop/a=4")
	b.retain("shop/b=5")
	service.Set(func(string, url.Values) string { return "" })
	bt.Request(t, b.Broker, "shop:secret", "GET", retainedPath, "", 503)
}
