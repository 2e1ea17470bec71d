package httpserver

import (
	"reflect"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

func TestPagesListsOnlyWebListenersEvenWithoutTheMonitoringTag(t *testing.T) {
	s, fakes := brokersOf()
	web := []apitypes.Listener{{Node: "b2", Protocol: "https", Address: "0.0.0.0", Port: 15671}}
	fakes[1].node.Listeners = append(fakes[1].node.Listeners, web[0], apitypes.Listener{Protocol: "http/prometheus"})
	fakes[0].others["b3"] = nil
	fakes[0].cluster.Brokers = append(fakes[0].cluster.Brokers, apitypes.Broker{Name: "b4", State: string(memberlist.Removed)})
	for _, f := range fakes {
		f.addUser("mgmt", "management")
	}
	r := request("GET", "/api/pages")
	r.SetBasicAuth("mgmt", "secret")
	w := serve(s, r)
	want := []apitypes.BrokerPage{
		{Name: "b1", Host: "127.0.0.1", Listeners: []apitypes.Listener{}},
		{Name: "b2", Host: "127.0.0.1", Listeners: web},
		{Name: "b3", Host: "127.0.0.1"},
	}
	if got := decoded[[]apitypes.BrokerPage](t, w); !reflect.DeepEqual(got, want) {
		t.Errorf("pages: %+v, want %+v", got, want)
	}
	if got := w.Header().Get(brokerHeader); got != "b1" {
		t.Errorf("the response names the broker %q, want b1", got)
	}
	r.SetBasicAuth("mgmt", "wrong")
	if got := serve(s, r).Header().Get(brokerHeader); got != "" {
		t.Errorf("a refused login learns the broker's name %q, want none", got)
	}
}

func TestTheOverviewHasAContextForEachHTTPListener(t *testing.T) {
	s, fakes := brokersOf()
	fakes[1].node.Listeners = append(fakes[1].node.Listeners, apitypes.Listener{Node: "b2", Protocol: "https", Address: "::", Port: 15671})
	want := []apitypes.Context{{Node: "b2", Description: "RabbitMQ Management", Path: "/", Address: "::", Port: "15671"}}
	if got := decoded[apitypes.Overview](t, serve(s, request("GET", "/api/overview"))).Contexts; !reflect.DeepEqual(got, &want) {
		t.Errorf("contexts: %+v, want %+v", got, want)
	}
}
