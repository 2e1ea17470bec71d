package migration

import (
	"context"

	"github.com/mirrormq/mirrormq/internal/httpapi"
)

// parts lists the functions that do a migration's work. The driver calls each with a panic guard, and
// calls it again after an error. Their errors appear in the status, so the errors must hold no secrets.
type parts struct {
	// look reads the old broker and changes nothing. Its session has no record, counts or notes.
	look func(ctx context.Context, s *session) (httpapi.MigrationReport, error)

	// makeDefinitions is the step make. It returns what it left out, each with the reason.
	makeDefinitions func(ctx context.Context, s *session) (made httpapi.MigrationTotals, leftOut []string, err error)
	// syncDefinitions copies new definitions between the sides until ctx ends.
	syncDefinitions func(ctx context.Context, s *session) error
	// makeHeldBack makes the shovels and federation links, after the last drain towards this cluster.
	makeHeldBack func(ctx context.Context, s *session) (leftOut []string, err error)

	// newBridges returns the bridges of one vhost. It does no I/O.
	newBridges func(s *session, vhost string) vhostBridges
	// removeHelpers deletes the helper objects of one vhost on both sides, after the bridges have ended.
	removeHelpers func(ctx context.Context, s *session, vhost string) error

	// runAnswers forwards the subscriptions and answers of one vhost until ctx ends.
	runAnswers func(ctx context.Context, s *session, vhost string) error
}

// vhostBridges moves the messages of one vhost's queues.
type vhostBridges interface {
	// run follows session.mode until ctx ends. It is called again after an error.
	run(ctx context.Context) error
	// figures returns the live figures of every bridged queue.
	// The result complete is false until the bridges know which queues exist. It does not block.
	figures() (queues []httpapi.MigrationQueue, complete bool)
}

func allParts() parts {
	var p parts

	// The report.
	p.look = look

	// The definitions.
	p.makeDefinitions, p.syncDefinitions, p.makeHeldBack = makeDefinitions, syncDefinitions, makeHeldBack

	// The bridges.
	p.newBridges = func(s *session, vhost string) vhostBridges { return newBridges(s, vhost) }
	p.removeHelpers = func(ctx context.Context, s *session, vhost string) error { return newBridges(s, vhost).CleanUp(ctx) }

	// The subscriptions and answers.
	p.runAnswers = runAnswers

	return p
}
