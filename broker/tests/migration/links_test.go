package migration

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestOnlyLinksThatRanInTheirOwnVhostStart(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	shovel := func(vhost, name string) string {
		return fmt.Sprintf(`{"component":"shovel","vhost":%q,"name":%q,"value":{"src-uri":"amqp://","src-queue":"a","dest-uri":"amqp://","dest-queue":"b"}}`, vhost, name)
	}
	api := s.playAPI()
	api.Store("/api/overview", `{"rabbitmq_version":"4.2.5"}`)
	api.Store("/api/shovels", `[{"vhost":"/","name":"ran","state":"running"},{"vhost":"/","name":"failed","state":"terminated"},
		{"vhost":"other","name":"reaches","state":"running"}]`)
	api.Store("/api/definitions", `{"vhosts":[{"name":"/"},{"name":"other"}],"global_parameters":[{"name":"cluster_name","value":"east"}],
		"parameters":[`+shovel("/", "ran")+","+shovel("/", "failed")+","+shovel("other", "reaches")+`],"queues":[{"vhost":"/","name":"tagged"}],
		"bindings":[{"vhost":"/","source":"amq.headers","destination":"tagged","destination_type":"queue","arguments":{"tag":"undefined"}}]}`)
	var report any
	bt.Must(t, json.Unmarshal([]byte(bt.Request(t, s.here, bt.Guest, "POST", "migration/look", s.body(), 200)), &report))
	for _, want := range []string{"from queue 'a' at vhost '/' to queue 'b'", "with the rights of the administrator", "another vhost", "read as void"} {
		testsupport.ExpectText(t, "the report", fmt.Sprint(report), want)
	}
	s.start()
	s.request("drain")
	s.request("finish?force=true")
	testsupport.ExpectText(t, "the warnings", strings.Join(s.awaitStep(apitypes.StepDone).Warnings, "\n"), "the old broker still runs it")
	owners := make(map[string]string)
	for _, l := range bt.Get[[]apitypes.Link](t, s.here, "links") {
		owners[l.Name] = l.Owner
	}
	if got := fmt.Sprint(owners); got != "map[failed: ran:guest reaches:]" {
		t.Errorf("the links have the owners %s, want one only for the shovel that ran", got)
	}
	expectDefinitions(t, s.here, map[string]string{"cluster-name": "east"})
	ch := bt.OpenChannel(t, bt.Dial(t, s.here.AMQPAddr().String()))
	bt.Must(t, ch.Confirm(false))
	confirm, err := ch.PublishWithDeferredConfirm("amq.headers", "", false, false, amqp091.Publishing{Headers: amqp091.Table{"tag": "any"}})
	bt.Must(t, err)
	confirm.Wait()
	if _, ok, err := ch.Get("tagged", true); !ok {
		t.Errorf("BROKEN PROMISE: the binding with a void argument has matched nothing (%v)", err)
	}
}
