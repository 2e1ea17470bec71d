package httpserver

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/api/metrics"
	"github.com/mirrormq/mirrormq/broker/internal/api/sampling"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/backlog"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/inprocess"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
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
	Messages
	Offsets
	Others

	// Healthy returns nil while the broker works. It returns an error after a permanent failure, such
	// as a failed disk write, so that a supervisor restarts the broker.
	Healthy() error
	// Ready returns nil while the broker can serve clients. Otherwise it returns an error that says
	// what the broker is waiting for.
	Ready() error
	// Serving returns nil from the end of the broker's start until it stops or fails, and otherwise the reason.
	// Unlike Ready, it still returns nil while the broker has no majority, or an operator has stopped its clients.
	Serving() error

	// Transfer hands a group's leadership to a broker, and returns once that broker leads. It returns
	// ErrNotFound for an unknown group, and ErrRefused if the transfer is impossible. Any other error
	// means that the transfer did not finish in time.
	Transfer(ctx context.Context, group uint32, to string) error
	// Replace readmits a broker that has lost its data. The broker becomes a new member, and Replace
	// returns once that member has joined all groups. Errors are as for Transfer.
	Replace(ctx context.Context, broker string) error
	// The next five methods return once the change is committed. Errors are as for Transfer.
	//   - Drain gives a broker's copies and leadership to other brokers, as far as that is possible.
	//   - Undrain gives the broker its share of copies and leadership again.
	//   - Remove drains the broker and then removes it from the cluster permanently.
	//   - Resize sets the number of copies and of queue groups; 0 leaves a number unchanged.
	//   - Place sets the brokers of a queue group, leader first. If the list is empty, the cluster
	//     chooses the brokers.
	Drain(ctx context.Context, broker string) error
	Undrain(ctx context.Context, broker string) error
	Remove(ctx context.Context, broker string) error
	Resize(ctx context.Context, copies, groups int) error
	Place(ctx context.Context, group uint32, brokers []string) error
	// RelocateQueue relocates a queue to another group, and returns once the queue's clients use the
	// new group.
	RelocateQueue(ctx context.Context, vhost, queue string, group uint32) error
	// SpreadQueues makes the cluster relocate queues until the groups are even.
	SpreadQueues(ctx context.Context) error
	// OpenCluster lets other brokers join a standalone broker.
	OpenCluster(ctx context.Context, o apitypes.Opening) error
	// ClusterWithShares is like Cluster, but adds how the groups are spread over the brokers, and how
	// much rebalancing is left. It asks the groups' leaders.
	ClusterWithShares() apitypes.Cluster

	Queues() []apitypes.Queue // in any order
	// Describe returns the named queues in the order of the names. It omits deleted queues.
	Describe([]apitypes.QueueName) []apitypes.Queue
	// Queue returns one queue and its consumers.
	Queue(vhost, name string) (apitypes.Queue, []apitypes.Consumer, error)
	// Holders returns this broker's channels that hold unacked messages of a queue.
	Holders(vhost, queue string) []apitypes.Holder
	// Route finds the queues that a message would go to, in the order of their names.
	// It returns an error for a CC or BCC header that is not a list.
	Route(vhost, exchange, key string, headers map[string]any) ([]string, error)
	// PolicyLosses lists the queues that would drop messages if p were stored. A policy without a
	// definition stands for its deletion. REQUIRES: any other p has passed Server.preparePolicy.
	PolicyLosses(p topology.Policy) ([]apitypes.PolicyLoss, error)
	// BindingsTo returns the bindings to one queue or exchange, in any order.
	BindingsTo(vhost, destination string, toExchange bool) []apitypes.Binding
	// AsClient calls inprocess.Run, if the broker takes clients.
	AsClient(ctx context.Context, login inprocess.Login, do func(*inprocess.Client) error) error

	// CloseConnection closes the named connection with 320 CONNECTION_FORCED and the reason as its
	// text. It returns ErrNotFound if there is no such connection.
	CloseConnection(name, reason string) error
	Consumers() []apitypes.Consumer
	StreamPublishers() []apitypes.StreamPublisher
	// StreamCopy describes this broker's copy of a stream. It returns false if there is none.
	StreamCopy(apitypes.QueueName) (apitypes.StreamCopy, bool)

	// Import applies the definitions atomically. An ErrInvalid or ErrRefused error names the object
	// that was not accepted. Existing users, permissions, policies, limits and parameters are
	// overwritten; other existing objects are kept even if they differ from the file. The user named in
	// "by" gets full permissions in new vhosts.
	Import(ctx context.Context, d *definitions.File, by string) (apitypes.Imported, error)
}

// Messages is the part of a Source that handles individual messages. It works on queues that this
// broker leads, with the permissions of the requesting user.
//
// Its methods return ErrNotFound, ErrForbidden, ErrRefused, or an error for an unreachable broker.
type Messages interface {
	// Browse returns up to count messages without delivering them. The argument payload is the most
	// bytes to return of each body. The user is "" for the local operator.
	Browse(ctx context.Context, user *login.Identity, queue apitypes.QueueName, selected backlog.Selection, count, payload int) ([]backlog.Message, backlog.Part, error)
	// EndDelays cancels or releases one batch of the selected delayed messages.
	EndDelays(ctx context.Context, user *login.Identity, queue apitypes.QueueName, cancel bool, r *apitypes.DelayedRequest) (apitypes.DelaysEnded, error)
	// MoveMessages moves one batch of the selected messages to other queues.
	MoveMessages(context.Context, backlog.Move) (backlog.Moved, error)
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
