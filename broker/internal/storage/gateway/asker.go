package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/log"
)

// A broker asks another in one of two ways. Client.Call asks a group's leader, whoever that is: such a call belongs to
// the session, keeps its order, and goes to the next leader too. An Asker asks one named broker, once.

var (
	// ErrLaneBroken means that a request or its answer may have been lost.
	ErrLaneBroken = errors.New("broker: the connection to the other broker is broken")
	errSilent     = errors.New("broker: the other broker did not answer in time")
)

// Asker matches other brokers' answers with the requests of this process. An answer may arrive in several messages,
// called pieces, which the Asker joins. It is safe for concurrent use.
type Asker struct {
	remote   Remote
	lastCall atomic.Uint64
	mu       struct {
		sync.Mutex
		pending map[uint64]*pendingAnswer // by Message.Call
	}
}

// Question is a request to one broker.
type Question struct {
	To string
	// Request reads from that broker's replica. Its number comes from Asker.NewRequest or NextCall.
	Request groupmsg.Message
	// Size is the answer's size in bytes, or 0 if its pieces carry the size.
	Size int
	// Patience bounds the wait for each piece. With 0, only the context ends the wait.
	Patience time.Duration
}

// Answer is a complete answer. Bytes joins the data of all its pieces, and Last is the final piece.
type Answer struct {
	Bytes []byte
	Last  groupmsg.Piece
}

// pendingAnswer collects the pieces of an answer. Asker.mu guards it until it is done.
type pendingAnswer struct {
	Question // Invariant: len(Bytes) <= Size
	Answer
	isDone   bool
	err      error
	progress base.Signal
}

// NewAsker returns an Asker that sends through the given lanes.
func NewAsker(remote Remote) *Asker {
	a := &Asker{remote: remote}
	// The numbers start at the current time. Another broker may still answer a call from before this broker's
	// restart, and that answer must match no new call.
	a.lastCall.Store(uint64(time.Now().UnixNano()))
	a.mu.pending = make(map[uint64]*pendingAnswer)
	return a
}

// NextCall returns the number for a request, or for a series of requests that follow one another.
func (a *Asker) NextCall() uint64 { return a.lastCall.Add(1) }

// NewRequest returns a request about a group, with the next number.
func (a *Asker) NewRequest(g entry.GroupID, request groupmsg.Body) groupmsg.Message {
	return groupmsg.Message{Group: g, Call: a.NextCall(), Body: request}
}

// Ask sends a request and waits for its whole answer.
//
// Errors: ErrLaneBroken; log.ErrNotFound if a message is gone; another broker's error; a timeout.
func (a *Asker) Ask(ctx context.Context, q Question) (Answer, error) {
	// ToLeader only marks the message as a request. The receiving broker need not lead the group.
	return a.await(ctx, q, func() bool { return a.remote.SendTo(q.To, ToLeader, q.Request) })
}

// AskWith is like Ask, for a request that is no Message. The callback sends the request under the given
// number, and returns false if it is lost. The answer must be passed to ReceiveWhole.
func (a *Asker) AskWith(ctx context.Context, to string, send func(call uint64) bool) ([]byte, error) {
	call := a.NextCall()
	// This Message is never sent. It only holds the number by which Receive finds the question.
	answer, err := a.await(ctx, Question{To: to, Request: groupmsg.Message{Call: call}}, func() bool { return send(call) })
	return answer.Bytes, err
}

// await registers a question, sends it, and waits for the answer.
func (a *Asker) await(ctx context.Context, q Question, send func() bool) (Answer, error) {
	p := &pendingAnswer{Question: q, Answer: Answer{Bytes: make([]byte, 0, q.Size)}}
	a.mu.Lock()
	a.mu.pending[q.Request.Call] = p
	a.mu.Unlock()
	defer func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		delete(a.mu.pending, q.Request.Call)
	}()
	if !send() {
		return Answer{}, ErrLaneBroken
	}
	// Each piece signals progress, and so restarts the timeout. The loop takes the signal's channel before it checks
	// isDone, so that it misses no signal.
	for progress := p.progress.Next(); !a.isDone(p); progress = p.progress.Next() {
		var silence <-chan time.Time
		if q.Patience > 0 {
			silence = time.After(q.Patience)
		}
		select {
		case <-progress:
		case <-silence:
			return Answer{}, errSilent
		case <-ctx.Done():
			return Answer{}, context.Cause(ctx)
		}
	}
	return p.Answer, p.err
}

func (a *Asker) isDone(p *pendingAnswer) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return p.isDone
}

// Receive handles a piece of another broker's answer to the request with the given number.
func (a *Asker) Receive(from string, call uint64, piece groupmsg.Piece) {
	a.mu.Lock()
	defer a.mu.Unlock()
	p := a.mu.pending[call]
	// Ignore the piece unless a caller still waits for this broker's answer to this very request.
	if p == nil || p.To != from || p.isDone || !piece.Answers(p.Request.Body) {
		return
	}
	p.Size = cmp.Or(p.Size, piece.Total)
	switch err := piece.Err(); {
	case errors.Is(err, groupmsg.ErrNoMessage):
		p.fail(fmt.Errorf("%s: %w", from, log.ErrNotFound))
	case err != nil:
		p.fail(err)
	case piece.Offset != len(p.Bytes) || len(piece.Data) > p.Size-piece.Offset:
		p.fail(ErrLaneBroken) // A piece is missing.
	default:
		p.Bytes, p.Last = append(p.Bytes, piece.Data...), piece
		p.isDone = len(p.Bytes) == p.Size
		p.progress.Notify()
	}
}

// ReceiveWhole handles the answer to AskWith, which comes in one piece.
func (a *Asker) ReceiveWhole(from string, call uint64, answer []byte) {
	a.Receive(from, call, groupmsg.Piece{Total: len(answer), Data: answer})
}

// LaneBroken fails the pending requests to a broker, since their answers may be lost.
func (a *Asker) LaneBroken(peer string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, p := range base.InKeyOrder(a.mu.pending) {
		if p.To == peer && !p.isDone {
			p.fail(ErrLaneBroken)
		}
	}
}

// REQUIRES: Asker.mu held.
func (p *pendingAnswer) fail(err error) {
	p.isDone, p.err = true, err
	p.progress.Notify()
}
