package links

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// staticShovel configures the shovel "s" between two local ends.
func staticShovel(keys string) func(*broker.Config) {
	return func(c *broker.Config) {
		c.Shovels = map[string]string{"s": `{"src-uri":"amqp://u:sesame@","dest-uri":"amqp://","reconnect-delay":0.1,` + keys + "}"}
	}
}

func TestAStaticShovelDeclaresOneNamelessQueueAndShowsNoSecret(t *testing.T) {
	t.Parallel()
	r := newShovelRig(t, staticShovel(`"dest-queue":"out",
		"src-declarations":[{"method":"queue.declare"},{"method":"queue.bind","exchange":"late","routing_key":"k"}]`))
	r.await(apitypes.LinkTerminated, "queue.bind")
	r.DeclareExchange("late", "direct")
	r.await(apitypes.LinkRunning, "")
	r.PublishAll("late", "k", bt.Texts("a")...)
	bt.ExpectNext(t, r.Subscribe("out"), "a")
	if queues := bt.Get[[]apitypes.Queue](t, r.broker, "queues"); len(queues) != 3 {
		t.Errorf("there are %d queues, want in, out and one for all attempts", len(queues))
	}
	bt.ExpectAnswer(t, r.broker, bt.Guest, http.MethodGet, "shovels", "", 200, `"name":"s","type":"static","state":"running"`)
	for _, path := range []string{"shovels", "links", "parameters", "global-parameters", "definitions", "connections"} {
		if answer := bt.Request(t, r.broker, bt.Guest, http.MethodGet, path, "", 200); strings.Contains(answer, "sesame") {
			t.Errorf("%s shows the password: %s", path, answer)
		}
	}
	bt.Request(t, r.broker, bt.Guest, http.MethodPut, "users/m", `{"password":"p","tags":"monitoring,policymaker"}`, 201)
	bt.ExpectAnswer(t, r.broker, "m:p", http.MethodGet, "shovels", "", 200, "[]")
	bt.Request(t, r.broker, "m:p", http.MethodPost, "static-shovels/s/restart", "", 401)
	bt.Request(t, r.broker, bt.Guest, http.MethodPost, "static-shovels/s/restart", "", 204)
}

func TestAClusterRunsAStaticShovelOnceWhileAnyBrokerHasIt(t *testing.T) {
	t.Parallel()
	to := func(queue string) func(*broker.Config) {
		return staticShovel(fmt.Sprintf(`"src-queue":"in","dest-queue":%q`, queue))
	}
	c := bt.StartFormedCluster(t, 3, to("old"))
	names := c.Running()
	list := func() []apitypes.Link { return bt.Get[[]apitypes.Link](t, c.Brokers[names[2]], "links") }
	expectRunning := func(queue string) {
		t.Helper()
		c.Eventually("one shovel to "+queue, func() bool {
			l := list()
			return len(l) == 1 && l[0].State == apitypes.LinkRunning && l[0].Destination.Queue == queue
		})
		client := bt.NewClient(t, c.Brokers[names[2]])
		client.PublishConfirmed("in", bt.Texts("a")...)
		bt.ExpectNext(t, client.Subscribe(queue), "a")
	}
	restart := func(name string, change func(*broker.Config)) {
		c.Stop(name)
		config := c.Configs[name]
		change(&config)
		c.Configs[name] = config
		c.Start(name)
	}
	without := func(c *broker.Config) { c.Shovels = nil }

	expectRunning("old")
	restart(names[0], to("new"))
	restart(names[1], without)
	expectRunning("new")
	restart(names[0], without)
	restart(names[2], without)
	c.Eventually("the end of the shovel", func() bool { return len(list()) == 0 })
}
