package migration

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// fillOrders puts numbered messages into the queue orders, and returns the client's connection.
func fillOrders(t *testing.T, b *broker.Broker, messages int) *amqp091.Connection {
	t.Helper()
	return fillOrdersOver(t, bt.Dial(t, b.AMQPAddr().String()), messages)
}

func fillOrdersOver(t *testing.T, connection *amqp091.Connection, messages int) *amqp091.Connection {
	t.Helper()
	ch := bt.OpenChannel(t, connection)
	bt.DeclareQueue(t, ch, "orders", nil)
	bt.Must(t, ch.Confirm(false))
	for i := range messages {
		bt.PublishConfirmed(t, ch, "orders", []byte(strconv.Itoa(i)))
	}
	return connection
}

// expectOrders takes the messages of fillOrders.
func expectOrders(t *testing.T, b *broker.Broker, messages int) {
	t.Helper()
	ch := bt.OpenChannel(t, bt.Dial(t, b.AMQPAddr().String()))
	for i := range messages + 1 {
		d, ok, err := ch.Get("orders", true)
		bt.Must(t, err)
		if ok != (i < messages) || (ok && string(d.Body) != strconv.Itoa(i)) {
			t.Fatalf("BROKEN PROMISE: message %d of %d is %q (found: %v)", i, messages, d.Body, ok)
		}
	}
}

func addOldUser(s *sides, name, password, tags string) {
	bt.Request(s.t, s.old, bt.Guest, "PUT", "users/"+name, `{"password":"`+password+`","tags":"`+tags+`"}`, 201, 204)
	bt.Request(s.t, s.old, bt.Guest, "PUT", "permissions/%2f/"+name, `{"configure":".*","write":".*","read":".*"}`, 201, 204)
}

func (s *sides) logInAs(login string) {
	s.source.URIs, s.source.API = []string{"amqp://" + login + "@" + s.old.AMQPAddr().String()}, "http://"+login+"@"+s.old.HTTPAddr().String()
}

func TestAMigrationEndsWithTheUsersLockedOut(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	addOldUser(s, "mover", "s3cret", "administrator")
	s.logInAs("mover:s3cret")
	client := fillOrders(t, s.old, 20)
	s.start()
	s.await("the client", func(m apitypes.Migration) bool { return m.ClientCount == 1 && m.Step == apitypes.StepBridge })
	bt.Request(t, s.here, bt.Guest, "POST", "migration/finish", "", 409)
	if links := bt.Get[[]apitypes.Link](t, s.here, "links"); len(links) != 1 || links[0].Kind != apitypes.LinkMigration {
		t.Errorf("the links are %+v, want the migration", links)
	}
	for _, path := range []string{"migration", "links", "definitions", "parameters", "global-parameters"} {
		if text := bt.Request(t, s.here, bt.Guest, "GET", path, "", 200); strings.Contains(text, "s3cret") {
			t.Errorf("%s shows the password, want it hidden: %s", path, text)
		}
	}
	bt.Must(t, client.Close())
	s.awaitStep(apitypes.StepReady)
	s.request("finish")
	done := s.awaitStep(apitypes.StepDone)
	if len(done.Queues) != 1 || done.Queues[0].MigrationCounts != (apitypes.MigrationCounts{Moved: 20}) || len(done.Warnings) > 0 {
		t.Errorf("the end is %+v, want 20 moved messages and no warning", done)
	}
	expectOrders(t, s.here, 20)
	for _, login := range []string{"guest:guest", "mover:s3cret"} {
		if !s.oldRefuses(login) {
			t.Errorf("%s can connect to the old broker, want a refusal", login)
		}
	}
	bt.Request(t, s.here, bt.Guest, "POST", "migration/back", "", 409)
	bt.Request(t, s.here, bt.Guest, "DELETE", "migration", "", 204)
	bt.Request(t, s.here, bt.Guest, "GET", "migration", "", 404)
}

func TestTheWayBackReturnsTheMessagesAndLocksNobodyOut(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	bt.Must(t, fillOrders(t, s.old, 20).Close())
	s.start()
	s.awaitStep(apitypes.StepReady)
	client := bt.Dial(t, s.here.AMQPAddr().String())
	s.request("back")
	s.await("the client here", func(m apitypes.Migration) bool { return m.Back && m.ClientCount == 1 && m.Step == apitypes.StepBridge })
	bt.Must(t, client.Close())
	s.awaitStep(apitypes.StepReady)
	s.request("finish")
	s.awaitStep(apitypes.StepDone)
	expectOrders(t, s.old, 20)
	expectOrders(t, s.here, 0)
	if text := bt.Request(t, s.old, bt.Guest, "GET", "exchanges", "", 200); strings.Contains(text, "mirrormq.migration.") {
		t.Errorf("the old broker has the exchanges %s, want no helper", text)
	}
}

func TestRequestsAreCheckedAndACancelLeavesTheMessages(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	fillOrders(t, s.old, 3)
	addOldUser(s, "mover", "first", "administrator")
	addOldUser(s, "watcher", "w", "monitoring")
	bt.Request(t, s.here, bt.Guest, "POST", "migration/drain", "", 404)
	for _, body := range []string{`{}`, `{"uris":["amqp://u:s3cret/x@"]}`, `{"quiet_ms":1}`, `{"uris":7}`} {
		if text := bt.Request(t, s.here, bt.Guest, "PUT", "migration", body, 400); strings.Contains(text, "s3cret") {
			t.Errorf("the error shows the password, want it hidden: %s", text)
		}
	}
	s.logInAs("mover:first")
	s.start()
	bt.Request(t, s.here, "watcher:w", "GET", "migration", "", 401)
	bt.Request(t, s.here, bt.Guest, "PUT", "migration", `{"uris":["amqp://`+bt.FreeAddress(t)+`"]}`, 409)

	addOldUser(s, "mover", "second", "administrator")
	s.await("the refused login", func(m apitypes.Migration) bool { return m.Problem != "" })
	s.logInAs("mover:wrong")
	bt.Request(t, s.here, bt.Guest, "PUT", "migration", s.body(), 400)
	s.logInAs("mover:second")
	s.start()
	s.await("the renewed login", func(m apitypes.Migration) bool { return m.Problem == "" && m.ClientCount == 1 })

	bt.Request(t, s.here, bt.Guest, "DELETE", "migration", "", 204)
	bt.Request(t, s.here, bt.Guest, "GET", "migration", "", 404)
	expectOrders(t, s.old, 3)
}

func TestAMigrationOverAMQPAloneWaitsForTheRequestToDrain(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	bt.Must(t, fillOrders(t, s.old, 5).Close())
	padding := strings.Repeat("x", 100<<10) // The definitions need more than one parameter.
	s.source.API = apitypes.NoAPI
	s.source.Definitions = json.RawMessage(`{"comment":"` + padding + `","vhosts":[{"name":"/"}],"queues":[{"vhost":"/","name":"orders","durable":true}]}`)
	s.start()
	s.await("a wait for the request", func(m apitypes.Migration) bool { return strings.Contains(m.Waiting, "unknown") })
	bt.Request(t, s.here, bt.Guest, "POST", "migration/finish", "", 409)
	s.request("drain")
	s.request("finish")
	if done := s.awaitStep(apitypes.StepDone); len(done.Warnings) != 1 {
		t.Errorf("the warnings are %q, want one about the missing lockout", done.Warnings)
	}
	expectOrders(t, s.here, 5)
}

func TestAnotherBrokerContinuesAMigration(t *testing.T) {
	t.Parallel()
	old, _ := bt.StartBroker(t, func(c *broker.Config) { c.Name, c.Groups = "old", 1 })
	cluster := bt.StartFormedCluster(t, 3, func(c *broker.Config) { c.HTTP, c.Groups = "127.0.0.1:0", 1 })
	s := &sides{t: t, old: old, here: cluster.Brokers[cluster.Running()[0]], source: sourceOf(old)}
	client := fillOrders(t, old, 10)
	first := s.start().Node
	s.here = cluster.Brokers[cluster.Others(first)[0]]
	s.await("live figures from another broker", func(m apitypes.Migration) bool {
		return m.Live && slices.ContainsFunc(m.Queues, func(q apitypes.MigrationQueue) bool { return q.There == 10 })
	})
	cluster.Stop(first)
	bt.Must(t, client.Close())
	s.awaitStep(apitypes.StepReady)
	expectOrders(t, s.here, 10)
}

func TestAnAdministratorTakesOverAndOnlyTheSelectedVhostIsLocked(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	bt.Request(t, s.old, bt.Guest, "PUT", "vhosts/stays", "", 201)
	bt.Must(t, fillOrders(t, s.old, 3).Close())
	s.source.Vhosts = []string{"/"}
	bt.Request(t, s.here, bt.Guest, "PUT", "users/ann", `{"password":"a","tags":"administrator"}`, 201)
	bt.Request(t, s.here, "ann:a", "PUT", "migration", s.body(), 200)
	s.awaitStep(apitypes.StepReady)
	bt.Request(t, s.here, bt.Guest, "DELETE", "users/ann", "", 204)
	s.await("a missing owner", func(m apitypes.Migration) bool { return m.Owner == "" && m.Problem != "" })
	s.request("finish")
	s.awaitStep(apitypes.StepDone)
	expectOrders(t, s.here, 3)
	for vhost, isOpen := range map[string]bool{"%2f": false, "stays": true} {
		c, err := amqp091.Dial("amqp://guest:guest@" + s.old.AMQPAddr().String() + "/" + vhost)
		if err == nil {
			c.Close()
		}
		if (err == nil) != isOpen {
			t.Errorf("connecting to vhost %s gave %v, want it open: %v", vhost, err, isOpen)
		}
	}
}

func TestAMigrationOfDefinitionsAloneLeavesTheOldBrokerOpen(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	bt.Must(t, fillOrders(t, s.old, 3).Close())
	s.source.URIs = nil
	s.start()
	s.awaitStep(apitypes.StepReady)
	s.request("finish")
	s.awaitStep(apitypes.StepDone)
	expectOrders(t, s.here, 0)
	expectOrders(t, s.old, 3)
}
