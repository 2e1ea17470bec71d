package httpserver

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/api/metrics"
	"github.com/mirrormq/mirrormq/broker/internal/api/sampling"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/backlog"
	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Authenticator decides who may use the HTTP API.
type Authenticator interface {
	// Authenticate returns the user if the credentials are correct and the user may connect from the given
	// address. The user "guest" may connect only from loopback. Authenticate is called once per
	// request, from many goroutines, and may block until ctx ends.
	//
	// The error's text is for the log, never for the client. An error that base.Logged has marked is
	// already in the log. The error wraps base.ErrLoginUnchecked if the password was not checked.
	Authenticate(context.Context, login.Credentials) (*login.Identity, error)
	// Checker returns the broker's checker of logins. REQUIRES: Opened has returned nil.
	Checker() *login.Checker
	// Opened returns ErrNotReady with a reason until the broker knows its users, and nil afterwards.
	Opened() error
}

// Source provides the data and the operations of the HTTP API. Its methods are called concurrently.
// They must not wait for the disk, and may wait only briefly for other brokers. Returned slices
// belong to the caller and need not be sorted, but the caller must not modify the tables and lists
// inside their items. The errors named below are in package apitypes.
type Source interface {
	metrics.Source
	sampling.Source
	Topology
	localSource
	peerSource

	// Each subject declares the part that its handlers use.
	clientSource
	clusterSource
	controlSource
	declareSource
	definitionSource
	exchangeSource
	healthSource
	messageSource
	mqttSource
	nodeSource
	overrideSource
	queueSource
	streamClientSource
	streamSource
	summarySource
	vhostSource
}

// Messages handles individual messages. It works on queues that this
// broker leads, with the permissions of the requesting user.
//
// Its methods return ErrNotFound, ErrForbidden, ErrRefused, or an error for an unreachable broker.
type Messages interface {
	// Browse returns up to count messages without delivering them. The argument payload is the most
	// bytes to return of each body. The user is "" for the local operator.
	Browse(ctx context.Context, user *login.Identity, queue apitypes.QueueName, selected backlog.Selection, count, payload int) ([]backlog.Message, backlog.Part, error)
	// EndDelays cancels or releases one batch of the selected delayed messages.
	EndDelays(ctx context.Context, user *login.Identity, queue apitypes.QueueName, cancel bool, r *apitypes.DelayedRequest) (apitypes.DelaysEnded, error)
	// DeleteMessages removes those of the given messages that are ready, and returns their number.
	DeleteMessages(ctx context.Context, user *login.Identity, queue apitypes.QueueName, tag string, ids []entry.MessageID) (uint64, error)
	// MoveMessages moves one batch of the selected messages to other queues.
	MoveMessages(context.Context, backlog.Move) (backlog.Moved, error)
	// ForecastMove returns the dry run of a whole move.
	ForecastMove(context.Context, backlog.Move) (apitypes.DryRun, error)
	// StartMove starts a move that the cluster runs, and must be called on the queue's leader. If the
	// same move exists under that name, StartMove returns the existing move.
	StartMove(ctx context.Context, name, owner string, m backlog.Move) (apitypes.Move, error)
	// Moves returns the running and recent moves out of the queues that user may read, oldest first.
	// The user "" may read all queues. If fresh is set, the result has all committed changes.
	Moves(ctx context.Context, user *login.Identity, fresh bool) ([]apitypes.Move, error)
	// StopMove makes a move end after its current batch.
	StopMove(ctx context.Context, vhost, name, user string) (apitypes.Move, error)
}

// Others is the part of a Source that reaches the other brokers.
type Others interface {
	// Others returns the names of the brokers that can be queried.
	Others() []string
	// Ask sends a question to another broker and returns the result of Server.Answer on that broker.
	Ask(ctx context.Context, broker string, question []byte) ([]byte, error)
}
