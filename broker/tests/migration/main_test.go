// Package migration tests migrations with whole brokers. A second MirrorMQ plays the old broker.
package migration

import (
	"encoding/json"
	"fmt"
	"os"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestMain(m *testing.M) { os.Exit(bt.Run(m)) }

// quietMillis shortens all intervals of a migration to a twentieth.
const quietMillis = 500

// sides holds the two brokers of a migration. A test may change the field source before it starts
// the migration.
type sides struct {
	t         *testing.T
	old, here *broker.Broker
	source    apitypes.MigrationSource
}

func startSides(t *testing.T, changeHere ...func(*broker.Config)) *sides {
	t.Helper()
	old, _ := bt.StartBroker(t, func(c *broker.Config) { c.Name, c.Groups = "old", 1 })
	here, _ := bt.StartBroker(t, append(changeHere, func(c *broker.Config) { c.Groups = 1 })...)
	return &sides{t: t, old: old, here: here, source: sourceOf(old)}
}

func sourceOf(old *broker.Broker) apitypes.MigrationSource {
	return apitypes.MigrationSource{
		URIs: []string{"amqp://guest:guest@" + old.AMQPAddr().String()}, API: "http://guest:guest@" + old.HTTPAddr().String(),
		QuietMillis: quietMillis,
	}
}

// body returns the source as JSON.
func (s *sides) body() string { return string(bt.ValueOf[[]byte](s.t)(json.Marshal(s.source))) }

// start starts the migration, and waits until the step make is over.
func (s *sides) start() apitypes.Migration {
	s.t.Helper()
	bt.Request(s.t, s.here, bt.Guest, "PUT", "migration", s.body(), 200)
	return s.await("the end of the step make", func(m apitypes.Migration) bool { return m.Step != apitypes.StepMake })
}

// request sends "drain", "finish", "back" or "forward", which may have a query.
func (s *sides) request(action string) {
	s.t.Helper()
	bt.Request(s.t, s.here, bt.Guest, "POST", "migration/"+action, "", 200)
}

func (s *sides) status() apitypes.Migration {
	s.t.Helper()
	return bt.Get[apitypes.Migration](s.t, s.here, "migration")
}

// await returns the first status that satisfies a condition.
func (s *sides) await(what string, holds func(apitypes.Migration) bool) (m apitypes.Migration) {
	s.t.Helper()
	wait.Until(s.t, what, func() error {
		if m = s.status(); !holds(m) {
			return fmt.Errorf("the status is %+v", m)
		}
		return nil
	})
	return m
}

func (s *sides) awaitStep(step string) apitypes.Migration {
	s.t.Helper()
	return s.await("the step "+step, func(m apitypes.Migration) bool { return m.Step == step })
}
