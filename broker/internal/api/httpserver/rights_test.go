package httpserver

import (
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// neededRights lists the requests that need more than the tag management. The first match counts.
var neededRights = []struct {
	need     right
	requests string // a regular expression for the method and the route's whole path
}{
	{administrating, `\w+ (users|permissions|topic-permissions|definitions|all-configuration|backup|restore|migration|reset)(/.*)?`},
	{administrating, `\w+ (login-test|rebalance/queues|static-shovels/.*|cluster/.*|queues/\*/\*/(actions|overrides)|feature-flags/.*)`},
	{administrating, `\w+ (vhosts/\*(/(deletion|start|permissions|topic-permissions).*)?|(vhost-limits|user-limits|operator-policies)/\*/\*.*)`},
	{administrating, `(PUT|POST) (broker/.*|cluster-name)|GET broker/load|DELETE mqtt/sessions/.*|\w+ mqtt/deletion/sessions/\*`},
	{policymaking, `\w+ (parameters|global-parameters|policies/\*/\*).*`},
	{policymaking, `(PUT|POST|DELETE) (message-traces|shovels|federation-links)/.*`},
	{managing, `\w+ mqtt/(deletion/)?retained/.*`},
	{monitoring, `GET (cluster|nodes|broker|shovels|mqtt|health/checks/links|auth/attempts)(/.*)?`},
}

func TestEveryRouteRefusesTheTagsBelowItsRight(t *testing.T) {
	lacking := map[right][]string{
		managing: {"none"}, monitoring: {"mgmt", "pol"}, policymaking: {"mgmt", "mon"}, administrating: {"mgmt", "mon", "pol"},
	}
	s := newServer(withPeople())
	for _, route := range s.routes(true) {
		for method := range route.methods {
			need := managing
			for _, listed := range neededRights {
				if regexp.MustCompile("^(" + listed.requests + ")$").MatchString(method + " " + strings.TrimPrefix(route.path, dryRunPrefix)) {
					need = listed.need
					break
				}
			}
			if route.need != managing && (need == managing || (len(route.methods) == 1 && route.need != need)) {
				t.Errorf("%s %s needs one of the tags %q, but neededRights lists %q", method, route.path, tagsOf[route.need], tagsOf[need])
				continue
			}
			for _, user := range lacking[need] {
				r := request(method, "/api/"+strings.ReplaceAll(route.path, "*", "%2f"))
				r.SetBasicAuth(user, "secret")
				if w := serve(s, r); w.Code != http.StatusUnauthorized || !strings.Contains(body(w), `"reason":"Not `) {
					t.Errorf("%s %s is open to the user %s: got %d %s, want a refusal for the tag", method, route.path, user, w.Code, body(w))
				}
			}
		}
	}
}

func TestNoRequestReachesIntoAForeignVhost(t *testing.T) {
	f := withPeople()
	f.addUser("stranger", "policymaker", "other")
	var requests []exchange
	for _, request := range []string{
		"GET queues/%2f", "GET queues/%2f/q2", "GET queues/%2f/q2/bindings", "GET queues/quorum/%2f/q2/status",
		"GET queues/%2f/q2/messages", "GET queues/%2f/q2/offsets", "DELETE queues/%2f/missing", "DELETE queues/%2f/q2/contents",
		"GET exchanges/%2f/amq.topic", "POST exchanges/%2f/amq.topic/route", "PUT queues/%2f/new", "PUT queues/%2f/q2/pause",
		"DELETE dry-run/queues/%2f/q2", "DELETE dry-run/queues/%2f/q2/contents", "DELETE dry-run/exchanges/%2f/amq.topic",
		"DELETE dry-run/bindings/%2f/e/amq.topic/q/q2/a.b", "DELETE dry-run/policies/%2f/p", "PUT dry-run/policies/%2f/p",
		"GET bindings/%2f/e/amq.topic/q/q2", "GET bindings/%2f/e/amq.topic/q/q2/a.b", "DELETE bindings/%2f/e/amq.topic/q/q2/missing",
		"GET policies/%2f", "DELETE policies/%2f/p", "GET parameters/shovel/%2f", "GET parameters/shovel/%2f/s", "DELETE parameters/shovel/%2f/s",
		"GET links/%2f", "DELETE shovels/vhost/%2f/s/restart", "GET moves/%2f", "GET message-traces/%2f",
		"GET history/%2f", "GET attention/%2f", "GET stream-readers/%2f", "GET vhosts/%2f/channels",
	} {
		method, path, _ := strings.Cut(request, " ")
		requests = append(requests, exchange{method, path, "{}", 401, notVhost})
	}
	play(t, newServer(f), "stranger", requests)
}

func TestListsOfRulesOmitForeignVhosts(t *testing.T) {
	f := withPeople()
	f.addUser("stranger", "policymaker", "other")
	f.must(topology.AppendPutLimit(nil, topology.LimitOf{Name: "/"}, topology.MaxQueues, 5))
	s := newServer(f)
	play(t, s, "guest", []exchange{
		{"PUT", "policies/%2f/p", `{"pattern":"q","definition":{"max-length":1}}`, 201, ""},
		{"PUT", "parameters/custom/%2f/p", `{"value":{}}`, 201, ""},
	})
	for _, path := range []string{"policies", "parameters", "vhost-limits"} {
		play(t, s, "guest", []exchange{{"GET", path, "", 200, `"vhost":"/"`}})
		r := request("GET", "/api/"+path)
		r.SetBasicAuth("stranger", "secret")
		if got := body(serve(s, r)); got != "[]" {
			t.Errorf("a user of another vhost gets the %s %s, want none", path, got)
		}
	}
}

func TestOnlyAnAdministratorClosesTheConnectionsOfAnotherUser(t *testing.T) {
	s := newServer(withPeople())
	play(t, s, "mgmt", []exchange{
		{"GET", "connections/username/guest", "", 401, notObject},
		{"GET", "stream/connections/%2f/" + url.PathEscape(peer) + "/consumers", "", 401, notObject},
	})
	play(t, s, "mon", []exchange{
		{"GET", "connections/username/guest", "", 200, `"user":"guest"`},
		{"DELETE", "connections/username/guest", "", 401, notObject},
	})
	play(t, s, "adm", []exchange{{"DELETE", "connections/username/guest", "", 204, ""}})
}

func TestAPolicymakersLinkMayNameNoFileOfTheBroker(t *testing.T) {
	f := withPeople()
	f.addUser("maker", "policymaker", "/")
	const shovel = `{"value":{"src-uri":"amqp://","src-queue":"a","dest-uri":"amqps://b.example?cacertfile=ca.pem","dest-queue":"b"}}`
	play(t, newServer(f), "maker", []exchange{{"PUT", "parameters/shovel/%2f/s", shovel, 400, "only an administrator may use cacertfile"}})
}
