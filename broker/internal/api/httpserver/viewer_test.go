package httpserver

import (
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// asked is a request with the expected reason for its refusal. The reason is "" for an allowed request.
type asked struct{ method, path, refusal string }

const (
	notManager = "Not management user"
	notMonitor = "Not monitor user"
	notAdmin   = "Not administrator user"
	notVhost   = "User not authorised to access virtual host"
	notObject  = "User not authorised to access object"
)

// withPeople returns a fake source with an additional user for each tag. Of these users, only the
// two named "mgmt" and "none" have permissions, both in the vhost "/".
func withPeople() *fakeSource {
	f := newFake()
	for name, tag := range map[string]string{
		"none": "", "odd": "odd", "pol": "policymaker", "mon": "monitoring", "adm": "administrator",
	} {
		f.addUser(name, tag)
	}
	f.addUser("mgmt", "management", "/")
	f.must(topology.AppendPutPermission(nil, users.Permission{User: "none", Vhost: "/", Configure: ".*", Write: ".*", Read: ".*"}))
	return f
}

// The responses for each tag match RabbitMQ 3.10.8.
func TestUserTagsControlAccessToRoutes(t *testing.T) {
	connection, channel := "connections/"+url.PathEscape(peer), "channels/"+url.PathEscape(peer+" (1)")
	read := []string{
		"overview", "whoami", "vhosts", "connections", "channels", "queues", "exchanges", "bindings",
		"queues/%2f", "queues/%2f/q2", "queues/%2f/q2/bindings", "exchanges/%2f", "exchanges/%2f/amq.topic",
		"exchanges/%2f/amq.topic/bindings/source", "bindings/%2f", "vhosts/%2f/connections",
	}
	own := []string{"consumers", "consumers/%2f"}
	theirs := []string{connection, connection + "/channels", channel}
	brokers := []string{"nodes", "nodes/b1", "cluster"}
	secrets := []string{
		"users", "users/guest", "users/guest/permissions", "permissions", "permissions/%2f/guest", "vhosts/%2f", "vhosts/%2f/permissions",
	}
	changes := []asked{
		{"PUT", "users/x", notAdmin}, {"DELETE", "users/guest", notAdmin}, {"PUT", "permissions/%2f/mgmt", notAdmin},
		{"DELETE", "permissions/%2f/guest", notAdmin}, {"PUT", "vhosts/x", notAdmin}, {"DELETE", "vhosts/%2f", notAdmin},
		{"POST", "cluster/transfer", notAdmin}, {"POST", "cluster/replace", notAdmin}, {"POST", "cluster/recover", notAdmin},
		{"DELETE", connection, notObject},
	}
	gets := func(paths []string, refusal string) (list []asked) {
		for _, path := range paths {
			list = append(list, asked{"GET", path, refusal})
		}
		return list
	}
	join := slices.Concat[[]asked]
	inVhost := func(paths []string, refusal string) (list []asked) {
		for _, a := range gets(paths, "") {
			if strings.Contains(a.path, "%2f") {
				a.refusal = refusal
			}
			list = append(list, a)
		}
		return list
	}
	for user, list := range map[string][]asked{
		"none": join(gets(read, notManager), gets(theirs, notManager)),
		"odd":  join(gets(read, notManager), gets(theirs, notManager)),
		"mgmt": join(gets(read, ""), gets(own, ""), gets(theirs, notObject), gets(brokers, notMonitor), gets(secrets, notAdmin), changes),
		"pol":  join(inVhost(read, notVhost), gets(own, ""), gets(theirs, notObject), gets(brokers, notMonitor), gets(secrets, notAdmin), changes),
		"mon":  join(inVhost(read, notVhost), gets(own, ""), gets(theirs, ""), gets(brokers, ""), gets(secrets, notAdmin), changes),
		"adm":  join(gets(read, ""), gets(own, ""), gets(theirs, ""), gets(brokers, ""), gets(secrets, "")),
	} {
		s := newServer(withPeople())
		for _, a := range list {
			r := request(a.method, "/api/"+a.path)
			r.SetBasicAuth(user, "secret")
			w := serve(s, r)
			got, want := body(w), `{"error":"not_authorised","reason":"`+a.refusal+`"}`
			if a.refusal == notVhost { // The other refusals are about a missing tag, and have no kind.
				want = `{"error":"not_authorised","reason":"` + notVhost + `","kind":"no_permission"}`
			}
			if refused := w.Code == 401; refused != (a.refusal != "") || (refused && got != want) || (!refused && w.Code != 200) {
				t.Errorf("user %s: %s %s = %d %s, want 401 with the reason %q, or 200 if that reason is empty", user, a.method, a.path, w.Code, got, a.refusal)
			}
		}
	}
}

func TestListsOmitInaccessibleObjects(t *testing.T) {
	f := withPeople()
	f.queueList = append(f.queueList, apitypes.Queue{Vhost: "other", Name: "hidden", Ready: 100, Consumers: 1})
	f.bindingList = append(f.bindingList, apitypes.Binding{Vhost: "other", Source: "amq.topic", Destination: "hidden"})
	s := newServer(f)
	count := func(user, path string) int {
		r := request("GET", "/api/"+path)
		r.SetBasicAuth(user, "secret")
		return len(decoded[[]object](t, serve(s, r)))
	}
	for _, c := range []struct {
		user  string
		sizes map[string]int
	}{
		{"adm", map[string]int{"queues": 3, "exchanges": 3, "bindings": 2, "vhosts": 2, "connections": 1, "channels": 1, "consumers": 1}},
		{"mon", map[string]int{"queues": 0, "exchanges": 0, "bindings": 0, "vhosts": 2, "connections": 1, "channels": 1}},
		{"mgmt", map[string]int{"queues": 2, "exchanges": 2, "bindings": 1, "vhosts": 1, "connections": 0, "channels": 0, "vhosts/%2f/connections": 0, "consumers": 0, "consumers/%2f": 0}},
		{"pol", map[string]int{"queues": 0, "exchanges": 0, "bindings": 0, "vhosts": 0, "connections": 0, "channels": 0}},
	} {
		for path, want := range c.sizes {
			if got := count(c.user, path); got != want {
				t.Errorf("user %s: the list %s has %d items, want %d", c.user, path, got, want)
			}
		}
	}
	r := request("GET", "/api/overview")
	r.SetBasicAuth("mgmt", "secret")
	v := decoded[object](t, serve(s, r))
	if v["node"] != nil || v["listeners"] != nil || v["contexts"] != nil {
		t.Errorf("the overview without the monitoring right is %v, want no node, listeners or contexts", v)
	}
	if queues, objects := v["queue_totals"].(object), v["object_totals"].(object); queues["messages"] != 7.0 || objects["queues"] != 2.0 || objects["connections"] != 0.0 {
		t.Errorf("the totals are %v and %v, want 7 messages, 2 queues and no connections", queues, objects)
	}
}

func TestUsersCloseTheirOwnConnections(t *testing.T) {
	f := withPeople()
	f.connectionList[0].User = "mgmt"
	r := request("DELETE", "/api/connections/"+url.PathEscape(peer))
	r.SetBasicAuth("mon", "secret")
	if w := serve(newServer(f), r); w.Code != 401 || len(f.closed) > 0 {
		t.Errorf("closing another user's connection: %d %s, want 401 and nothing closed", w.Code, w.Body)
	}
	r.SetBasicAuth("mgmt", "secret")
	if w := serve(newServer(f), r); w.Code != 204 || len(f.closed) != 1 {
		t.Errorf("closing the user's own connection: %d %s, want 204 and one closed", w.Code, w.Body)
	}
}
