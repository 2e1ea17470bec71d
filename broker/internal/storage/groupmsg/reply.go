package groupmsg

import (
	"errors"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/queue"
)

var (
	// ErrNotEmpty and ErrInUse are returned when the condition for deleting a queue fails.
	ErrNotEmpty = errors.New("broker: the queue is not empty")
	ErrInUse    = errors.New("broker: the queue is in use")
	// ErrDeadLettering answers a Delete that must wait for the queue's dead letters.
	ErrDeadLettering = errors.New("broker: the queue has pending dead letters")
	// ErrNoMessage answers a Get for an empty queue, and a request to a replica for a message that is gone.
	ErrNoMessage = errors.New("broker: no such message")
	// ErrMoved answers a call for a frozen queue. The gateway repeats the call, so its caller never sees this error.
	ErrMoved = errors.New("broker: the queue is changing its group")
)

// RemoteError is an error that another broker reported.
type RemoteError string

func (e RemoteError) Error() string { return string(e) }

// errorsByCode lists the errors that have a code. Any other error is sent as codeFailed with its text. Code 0 is
// nil, for success. Without a text, codeFailed stands for queue.ErrConsumer.
var errorsByCode = [...]error{
	1: queue.ErrNoQueue, 2: queue.ErrExclusiveUse, codeNoMessage: ErrNoMessage, codeFailed: queue.ErrConsumer,
	5: ErrNotEmpty, 6: ErrInUse, 7: ErrDeadLettering, 8: ErrMoved,
}

const codeNoMessage, codeFailed = 3, 4

func errorOf(code uint64, text string) error {
	if code >= uint64(len(errorsByCode)) || (code == codeFailed && text != "") {
		return RemoteError(text)
	}
	return errorsByCode[code]
}

// Reply is the leader's answer to a call. The Body is a *Reply.
//
// The bytes of a reply don't say which kind of call it answers, so only the caller can decode them. Each answer with a
// content therefore has a type, such as Removed. The leader packs it with its method Reply, and the caller unpacks it
// with the method of Reply that has the type's name. The zero Reply unpacks to zero values.
type Reply struct{ packed frame }

func (r *Reply) frame() frame {
	f := r.packed
	f.kind = kindReply
	return f
}

// NewReply returns an answer without a content: an error, or nil for success.
func NewReply(err error) *Reply {
	if code := slices.IndexFunc(errorsByCode[:], func(e error) bool { return errors.Is(err, e) }); code >= 0 {
		return &Reply{frame{code: uint64(code)}}
	}
	return &Reply{frame{code: codeFailed, text: err.Error()}}
}

// Err returns the error of a call. A nil Reply means that the broker is stopping.
func (r *Reply) Err() error {
	if r == nil {
		return raftgroup.ErrStopping
	}
	return errorOf(r.packed.code, r.packed.text)
}

// LacksBody reports whether a message has a delivery whose body is not sent along.
func LacksBody(b Body) bool {
	var deliveries []queue.Delivery
	var bodies [][]byte
	switch b := b.(type) {
	case Deliver:
		deliveries, bodies = b.Deliveries, b.Bodies
	case *Reply:
		deliveries, bodies = b.packed.deliveries, b.packed.bodies
	}
	return len(bodies) < len(deliveries) || slices.ContainsFunc(bodies, func(body []byte) bool { return body == nil })
}
