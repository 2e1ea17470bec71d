package migration

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// killPlan says which side is killed, and in which steps.
type killPlan struct {
	victim   side
	steps    []string
	takeover bool
}

var allSteps = []string{apitypes.StepMake, apitypes.StepBridge, apitypes.StepDrain, apitypes.StepCompare, apitypes.StepReady, apitypes.StepFinish}

// shortWaits holds the flags that shorten the waits of the steps.
var shortWaits = []string{"--quiet-time", "4s"}

func TestAMigrationKeepsEveryMessage(t *testing.T) {
	var options []string
	if testing.Short() {
		options = shortWaits
	}
	migrate(t, 100_000, killPlan{victim: newSide, steps: []string{apitypes.StepDrain}}, options)
}

func TestEachSideIsKilledInEachStep(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped: runs with make suite NAME=migration PLAY=all")
	}
	t.Parallel()
	for _, victim := range []side{oldSide, newSide} {
		t.Run(victim.String(), func(t *testing.T) {
			migrate(t, 32_000, killPlan{victim: victim, steps: allSteps, takeover: true}, shortWaits)
		})
	}
}

// migrate leads 20 queues with the given number of waiting messages from RabbitMQ to a cluster of
// three. It interrupts the command in each step.
func migrate(t *testing.T, messages int, kills killPlan, options []string) {
	needPrograms(t)
	t.Parallel()
	o := newOperator(t, startRabbitMQ(t), startSite(t, launch.MirrorMQ{Binary: systemtest.Binary(t)}, 3))
	o.options = options
	o.setUp(messages)
	o.dryRun()
	disturb := func(step string, c *command) {
		o.interrupt(c)
		if slices.Contains(kills.steps, step) {
			o.kill(kills.victim, kills.takeover)
		}
		o.gate.open()
	}
	start := o.from(mover, "--yes")
	disturb(stepLook, o.beginAndHold(stepLook, start...))
	disturb(apitypes.StepMake, o.beginAndHold(apitypes.StepMake, start...))

	c := o.begin(start...)
	o.awaitStep(apitypes.StepBridge)
	o.moveOneOfEach(newSide)
	// The finish relies on RabbitMQ's list of connections, which can be empty just after a restart.
	o.await("the remaining clients are listed", func(m apitypes.Migration) bool { return m.ClientCount >= len(o.flows) })
	o.expectRefusal("--finish")
	disturb(apitypes.StepBridge, c.awaitOutput())
	o.awaitFlow()
	o.moveOneOfEach(newSide)
	o.note("all clients have moved")

	c = o.begin().awaitOutput()
	o.await("a part of the backlog has moved", func(m apitypes.Migration) bool { return movedBacklog(m) > messages/10 })
	o.interrupt(c)
	if m, err := o.gate.status(t.Context()); err != nil || movedBacklog(m) >= messages {
		t.Fatalf("the drain has ended before the kill, or the status is unknown (error: %v)", err)
	}
	disturb(apitypes.StepDrain, c)

	c = o.begin()
	o.awaitStep(apitypes.StepCompare)
	disturb(apitypes.StepCompare, c.awaitOutput())
	c = o.begin()
	o.note("the command says:\n%s", c.succeed())
	disturb(apitypes.StepReady, c)
	o.begin().succeed()
	disturb(apitypes.StepFinish, o.beginAndHold(apitypes.StepFinish, "--finish"))
	o.awaitFlow()
	o.finish(newSide, "--finish")
	o.checkAfterFinish()
}

// setUp creates two vhosts at the old broker, with 16 queues of backlog, 4 live queues and a stream.
func (o *operator) setUp(messages int) {
	for _, vhost := range []string{"/", "shop"} {
		o.sites[oldSide].addVhost(vhost)
		o.addBacklog(vhost, 8, messages/16)
	}
	o.sites[oldSide].put("queues/shop/history", `{"durable":true,"arguments":{"x-queue-type":"stream"}}`)
	o.addFlow("/", nil, goPublisher, pythonConsumer, publisher)
	o.addFlow("/", quorum, pythonPublisher, goConsumer, consumer)
	o.addFlow("shop", nil, goPublisher, pythonConsumer, consumer)
	o.addFlow("shop", quorum, pythonPublisher, goConsumer, publisher)
	o.awaitFlow()
	o.note("%d messages wait at the old broker", messages)
}

// dryRun checks that a dry run names the stream, and changes neither side.
func (o *operator) dryRun() {
	o.t.Helper()
	definitions := func() string { return o.sites[oldSide].get("definitions") + o.sites[newSide].get("definitions") }
	before := definitions()
	for _, user := range []*url.Userinfo{watcher, mover} {
		c := o.begin(o.from(user, "--dry-run")...)
		o.note("the dry run of %s exits with %d:\n%s", user.Username(), c.wait(), c.output())
		if !strings.Contains(c.read("stdout"), "history") {
			o.t.Errorf("the dry run of %s does not name the stream", user.Username())
		}
	}
	if after := definitions(); after != before {
		o.t.Errorf("a dry run changed the definitions from\n%s\nto\n%s", before, after)
	}
}

// expectRefusal checks that a command fails.
func (o *operator) expectRefusal(args ...string) {
	o.t.Helper()
	if c := o.begin(args...); c.wait() == 0 {
		o.t.Fatalf("%v succeeded, want a refusal:\n%s", args, c.output())
	}
}

// movedBacklog returns how many waiting messages have reached the new cluster.
func movedBacklog(m apitypes.Migration) (n int) {
	for _, q := range m.Queues {
		if strings.HasPrefix(q.Name, "backlog") {
			n += int(q.Moved)
		}
	}
	return n
}

// checkAfterFinish checks the policies at the new cluster, and the state of the old broker.
func (o *operator) checkAfterFinish() {
	o.t.Helper()
	old := o.sites[oldSide]
	if policies := o.sites[newSide].get("policies/shop"); !strings.Contains(policies, "max-length") || !strings.Contains(policies, "message-ttl") {
		o.t.Errorf("the new cluster has the policies %s, want both of the old broker", policies)
	}
	err := withChannel(old.urls(app, "shop")[0], func(*amqp091.Channel) error { return nil })
	if refusal := new(amqp091.Error); !errors.As(err, &refusal) {
		o.t.Errorf("a client's login at the old broker returned %v, want a refusal", err)
	}
	for _, q := range o.queues() {
		old.get("queues/" + url.PathEscape(q.vhost) + "/" + q.name) // The queue must still exist.
	}
	for _, s := range o.sites {
		s.awaitNoHelpers("")
	}
}

// awaitNoHelpers waits until the migration's own queues and exchanges are gone from a vhost, or from
// all vhosts.
func (s *site) awaitNoHelpers(vhost string) {
	s.t.Helper()
	wait.Within(s.t, patience, "the end of the helper objects", func() error {
		if names := s.get("queues/"+vhost+"?columns=name") + s.get("exchanges/"+vhost+"?columns=name"); strings.Contains(names, "mirrormq.migration") {
			return fmt.Errorf("%s still has helper objects: %s", s.running().Program.Name(), names)
		}
		return nil
	})
}
